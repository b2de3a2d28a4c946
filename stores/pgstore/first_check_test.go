//go:build linux

package pgstore_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

// A DNS name moves before the store's first address check. The call that triggers the check still uses the application's
// pool, which then becomes full for one second while the check logs in.
func TestFirstAddressCheckOnAFullPoolLeavesOneHolder(t *testing.T) {
	filled := make(chan struct{})
	s := newServerSwitch(t, testserver.Postgres(t), testserver.Postgres(t), func(s *serverSwitch, config *pgxpool.Config) {
		dial := config.ConnConfig.DialFunc
		config.ConnConfig.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if s.switched.Load() {
				select {
				case <-filled:
				case <-ctx.Done():
				}
			}
			return dial(ctx, network, addr)
		}
	})
	s.fillPool()()
	s.switched.Store(true)
	second := s.contend()
	moved := time.Now()

	time.Sleep(32 * switchUnit)
	lease, err := s.locker.TryAcquire(t.Context(), "other")
	if err != nil {
		t.Fatal(err)
	}
	_ = lease.Release(t.Context())
	time.AfterFunc(time.Second, s.fillPool())
	close(filled)

	time.Sleep(time.Until(moved.Add(58 * switchUnit)))
	first, _ := s.locker.TryAcquire(t.Context(), "k")
	s.wantOneHolder(first, second())
}
