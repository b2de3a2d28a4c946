package main

import (
	"os/exec"
	"regexp"
	"strings"

	"github.com/quorumlock/quorum/stores/pgstore"
)

var (
	section = regexp.MustCompile(`(?m)^-- (Data for )?Name: `)
	code    = regexp.MustCompile(`^.*; Type: (FUNCTION|TRIGGER);`)
	noise   = regexp.MustCompile(`(?m)^(--|\\|SET ).*$`)
)

// Each item holds SQL statements that create a type or a table, or insert its rows. The functions
// and triggers are omitted, because Setup installs them.
func record(dsn string) {
	s := open(pgstore.Opener(), dsn).(*pgstore.Store)
	check(s.Setup(ctx))
	recordStore(s, func() (items [][]string) {
		dump := must(exec.Command("pg_dump", "--schema=quorum", "--column-inserts", "--no-owner", "--no-privileges", dsn).Output())
		for _, text := range section.Split(string(dump), -1)[1:] {
			if _, statements, _ := strings.Cut(text, "\n"); !code.MatchString(text) {
				items = append(items, []string{strings.TrimSpace(noise.ReplaceAllString(statements, ""))})
			}
		}
		return items
	})
}
