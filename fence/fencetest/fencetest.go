// Package fencetest tests implementations of [fence.Guard].
package fencetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/quorumlock/quorum/fence"
)

// Run tests a guard. fresh must return a guard that has seen no token for any name that starts
// with prefix.
func Run(t *testing.T, fresh func(t *testing.T, prefix string) fence.Guard) {
	for i, c := range checks {
		t.Run(c.name, func(t *testing.T) {
			prefix := fmt.Sprintf("fencetest-%d-", i)
			c.run(t, fresh(t, prefix), prefix+"name")
		})
	}
}

// reporter is the subset of *testing.T that the checks use.
type reporter interface {
	Helper()
	Errorf(format string, args ...any)
	Context() context.Context
}

var checks = []struct {
	name string
	run  func(t reporter, g fence.Guard, name string)
}{
	{"stale token is rejected", func(t reporter, g fence.Guard, name string) {
		admit(t, g, name, 7, nil)
		admit(t, g, name, 6, fence.ErrStale)
		admit(t, g, name, 1, fence.ErrStale)
	}},
	{"equal token is accepted", func(t reporter, g fence.Guard, name string) {
		admit(t, g, name, 7, nil)
		admit(t, g, name, 7, nil)
	}},
	{"higher token is accepted", func(t reporter, g fence.Guard, name string) {
		admit(t, g, name, 7, nil)
		admit(t, g, name, 8, nil)
		admit(t, g, name, 7, fence.ErrStale)
	}},
	{"rejection changes nothing", func(t reporter, g fence.Guard, name string) {
		admit(t, g, name, 7, nil)
		admit(t, g, name, 3, fence.ErrStale)
		admit(t, g, name, 5, fence.ErrStale)
		admit(t, g, name, 7, nil)
	}},
	{"names are independent", func(t reporter, g fence.Guard, name string) {
		admit(t, g, name, 9, nil)
		admit(t, g, name+"'; --", 2, nil)
		admit(t, g, name, 8, fence.ErrStale)
	}},
	{"tokens are compared numerically", func(t reporter, g fence.Guard, name string) {
		admit(t, g, name, 9, nil)
		admit(t, g, name, 10, nil)
		admit(t, g, name, 9, fence.ErrStale)
	}},
	{"largest tokens are exact", func(t reporter, g fence.Guard, name string) {
		const most = 1<<53 - 1
		admit(t, g, name, most-1, nil)
		admit(t, g, name, most, nil)
		admit(t, g, name, most-1, fence.ErrStale)
	}},
	{"invalid token is rejected", invalidToken},
	{"canceled context", func(t reporter, g fence.Guard, name string) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := g.Admit(ctx, name, 9); err == nil || errors.Is(err, fence.ErrStale) {
			t.Errorf("Admit with a canceled context = %v, want the context's error", err)
		}
		admit(t, g, name, 1, nil)
	}},
	{"concurrent writers", concurrent},
}

func admit(t reporter, g fence.Guard, name string, token int64, want error) {
	t.Helper()
	err := g.Admit(t.Context(), name, token)
	if !errors.Is(err, want) || (err == nil) != (want == nil) {
		t.Errorf("token %d for %q: %v, want %v", token, name, err, want)
	}
}

func invalidToken(t reporter, g fence.Guard, name string) {
	for _, token := range []int64{0, -1} {
		if err := g.Admit(t.Context(), name, token); err == nil || errors.Is(err, fence.ErrStale) {
			t.Errorf("Admit of the invalid token %d = %v, want an error other than ErrStale", token, err)
		}
	}
}

// concurrent races several writers. An admitted token must not be below one that was admitted
// before its request started.
func concurrent(t reporter, g fence.Guard, name string) {
	var mu sync.Mutex
	var highest int64
	var wg sync.WaitGroup
	for token := int64(1); token <= 20; token++ {
		wg.Go(func() { // ends with the check
			mu.Lock()
			before := highest
			mu.Unlock()
			err := g.Admit(t.Context(), name, token)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil && token < before:
				t.Errorf("token %d was admitted after %d", token, before)
			case err == nil:
				highest = max(highest, token)
			case !errors.Is(err, fence.ErrStale):
				t.Errorf("token %d: %v", token, err)
			}
		})
	}
	wg.Wait()
	if highest != 20 {
		t.Errorf("highest admitted token = %d, want 20", highest)
	}
	if err := g.Admit(t.Context(), name, 19); !errors.Is(err, fence.ErrStale) {
		t.Errorf("Admit of token 19 after 20 = %v, want ErrStale", err)
	}
}
