package lockvalue

import (
	"context"
	"encoding/json"

	"github.com/quorumlock/quorum/internal/protocol/register"
)

// RosterKey is where a store keeps its page of package roster. Like a [record], the page has the zero version
// and is never copied. It is not part of the record, because clients of format 1 drop unknown fields from there,
// and it has this prefix because they take other keys for lock values.
const RosterKey = retiredPrefix + "servers"

// UpdateRoster reads a store's page of the roster. If edit is not nil and changes the page, it is written
// by compare-and-swap. An unreadable page counts as missing.
func UpdateRoster[Page any](ctx context.Context, s Store, edit func(*Page)) (page Page, _ error) {
	a, err := read(ctx, s, RosterKey)
	for err == nil {
		page = *new(Page)
		_ = json.Unmarshal([]byte(a.Value.Text), &page)
		if edit == nil {
			break
		}
		before, _ := json.Marshal(page) // it has only numbers and strings
		edit(&page)
		text, _ := json.Marshal(page)
		if string(text) == string(before) {
			break
		}
		put := keep(register.Value{Text: string(text)})
		if a, err = s.Swap(ctx, RosterKey, a.Value, put); a.Value == put {
			break
		}
	}
	return page, err
}
