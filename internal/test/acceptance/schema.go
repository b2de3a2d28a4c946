//go:build unix

package acceptance

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

// MissingSchema tests that only Init and Setup create the schema of a SQL store.
type MissingSchema struct {
	Store  quorum.Store // has no schema yet
	Exists func() bool
	Drop   func()
}

// Run uses the store before its first initialization, and after it has lost its schema.
func (m MissingSchema) Run(t *testing.T) {
	t.Helper()
	l := Locker(t, m.Store, quorum.TTL(5*time.Minute), quorum.MaxTTL(5*time.Minute), quorum.CallLimit(time.Minute))
	wantRejections := func() {
		t.Helper()
		_, acquireErr := l.Acquire(t.Context(), "k", quorum.WaitForever())
		onceErr := l.Once(t.Context(), "job", "1", func(context.Context, *quorum.Lease) error { return nil })
		for _, err := range []error{acquireErr, onceErr, l.Check(t.Context())} {
			if !errors.Is(err, quorum.ErrNoSchema) || !strings.Contains(err.Error(), "#initializing-new-servers") || !strings.Contains(err.Error(), "run quorum doctor") {
				t.Errorf("error = %v, want ErrNoSchema with both remedies", err)
			}
		}
		if m.Exists() {
			t.Fatal("an ordinary call has created the schema")
		}
	}
	wantRejections()
	Initialize(t, l)
	Cycle(t, l, "k")

	m.Drop()
	wantRejections()
	SetUp(t, m.Store)
	_, err := l.TryAcquire(t.Context(), "k")
	WantOutcome(t, err, quorum.OutcomeQuarantined)
}
