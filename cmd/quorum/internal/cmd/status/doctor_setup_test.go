package status

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
)

// distantStore has no schema, and responds only once it has connected.
type distantStore struct {
	schemaStore
	connected <-chan time.Time
}

func (*distantStore) Name() string { return "a" }

func (s *distantStore) Serves(ctx context.Context, _ quorum.Request) ([]quorum.Fingerprint, error) {
	select {
	case <-s.connected:
		return nil, quorum.ErrNoSchema
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (*distantStore) Setup(context.Context) error { return nil }

func TestDoctorSetsUpASlowStoreOrSaysThatItDidNot(t *testing.T) {
	for connecting, want := range map[time.Duration]string{3 * time.Second: "created the lock tables", time.Hour: "did not check the lock tables"} {
		synctest.Test(t, func(t *testing.T) {
			var stderr strings.Builder
			setUp(t.Context(), new(session.Session), &distantStore{connected: time.After(connecting)}, time.Minute, &stderr)
			if !strings.Contains(stderr.String(), want) {
				t.Errorf("if connecting takes %v, doctor prints %q, want %q", connecting, &stderr, want)
			}
		})
	}
}
