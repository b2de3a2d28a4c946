//go:build linux

package pgstore_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/stores/pgstore"
)

// wantNoAdviceAbout checks that the store logs no warning that contains text.
func wantNoAdviceAbout(t *testing.T, s *pgstore.Store, text string) {
	t.Helper()
	if advice := fmt.Sprint(s.Advice()); strings.Contains(advice, text) {
		t.Errorf("unexpected advice %s", advice)
	}
}

// A deployment that already uses that schema must not start to log warnings.
func TestOnlyTheClientThatCreatesTablesInPublicWarns(t *testing.T) {
	t.Parallel()
	database := newSchema()
	run(t, pool(t, shared(t).URL()), "create database "+database)
	setUp := func(parameters string) *pgstore.Store {
		dsn := strings.Replace(shared(t).URL(), "/postgres?", "/"+database+"?", 1) + parameters
		s := acceptance.MustOpen(t, pgstore.Opener(), dsn).(*pgstore.Store)
		if err := s.Setup(t.Context()); err != nil {
			t.Fatal(err)
		}
		return s
	}
	if advice := fmt.Sprint(setUp("&schema=public").Advice()); !strings.Contains(advice, "schema=public") {
		t.Errorf("the first client's advice is %s, want a warning about schema=public", advice)
	}
	later := setUp("&schema=public")
	wantNoAdviceAbout(t, later, "public")
	if hints := fmt.Sprint(later.Hints()); !strings.Contains(hints, "schema=public") {
		t.Errorf("a later client's hints are %s, want one about schema=public", hints)
	}
	wantNoAdviceAbout(t, setUp(""), "public")
}
