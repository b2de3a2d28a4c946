package modelstore_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

func TestHistoryKeepsTheFurthestPosition(t *testing.T) {
	var h modelstore.History
	for _, p := range []modelstore.Position{{Life: 0, Index: 7}, {Life: 1, Index: 3}, {Life: 0, Index: 9}, {Life: 1, Index: 2}} {
		h.Add(p)
	}
	if want := (modelstore.Position{Life: 1, Index: 3}); h.Furthest() != want {
		t.Errorf("Furthest = %+v, want %+v: Life takes precedence over Index", h.Furthest(), want)
	}
}
