package multilock

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Holding a later key while waiting for an earlier one could deadlock.
func TestNoLaterKeyIsHeldWhileWaiting(t *testing.T) {
	keys := strings.Split("abcdefgh", "")
	for contended := range 1 << len(keys) {
		var mu sync.Mutex
		held := map[string]bool{}
		take := func(key string) (*string, error) {
			mu.Lock()
			defer mu.Unlock()
			held[key] = true
			return &key, nil
		}
		var added []string
		err := Acquirer[string]{
			Wait: func(_ context.Context, key string) (*string, error) {
				if got, want := slices.Sorted(maps.Keys(held)), keys[:slices.Index(keys, key)]; !slices.Equal(got, want) {
					t.Fatalf("contended %b: waiting for %s while holding %v", contended, key, got)
				}
				return take(key)
			},
			Try: func(_ context.Context, key string) (*string, error) {
				if contended>>slices.Index(keys, key)&1 == 1 {
					return nil, errors.New("held")
				}
				return take(key)
			},
			Release: func(leases ...*string) {
				for _, key := range leases {
					delete(held, *key)
				}
			},
			Keep: func(leases ...*string) {
				for _, key := range leases {
					added = append(added, *key)
				}
			},
		}.Acquire(t.Context(), keys)
		if err != nil || !slices.Equal(added, keys) {
			t.Fatalf("contended %b: added %v, %v", contended, added, err)
		}
	}
}
