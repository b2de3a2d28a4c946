package status

import (
	"context"
	"slices"
	"testing"

	"github.com/quorumlock/quorum/internal/engine/fanout"
)

func TestSearchInspectsEachKeyOnceAndSkipsStoresThatTimedOut(t *testing.T) {
	s := &Search[string]{Failed: make([]error, 2)}
	s.Inspect = func(_ context.Context, key string, skip []error) (string, bool, []error) {
		if (skip[1] == nil) != (key == "a") {
			t.Errorf("key %s: skip = %v", key, skip)
		}
		return key, key != "free", []error{nil, &fanout.TimeoutError{}}
	}
	err := s.Walk(t.Context(), func(from string) ([]string, string, error) {
		if from == "" {
			return []string{"a"}, "next", nil
		}
		return []string{"a", "b", "free"}, "", nil
	})
	if err != nil || !slices.Equal(s.Found(), []string{"a", "b"}) {
		t.Errorf("Walk() = %v, found %q", err, s.Found())
	}
}

func TestSearchStopsAtItsLimit(t *testing.T) {
	s := &Search[string]{Limit: 2, Inspect: func(_ context.Context, key string, _ []error) (string, bool, []error) { return key, true, nil }}
	err := s.Walk(t.Context(), func(from string) ([]string, string, error) { return []string{from + "k"}, from + "k", nil })
	if err != nil || len(s.Found()) != 3 {
		t.Errorf("Walk() = %v, found %q, want one key more than the limit", err, s.Found())
	}
}
