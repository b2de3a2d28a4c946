package operations_test

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/storetest"
)

func TestInitReportsRefusedConnectionsPromptly(t *testing.T) {
	testbed.InLossyBubble(t, 3, func(t *testing.T, b *testbed.Bed) {
		for _, s := range b.Spoil[:2] {
			s.Set(storetest.Always(storetest.Fail(quorum.Undelivered(fmt.Errorf("connect: %w", syscall.ECONNREFUSED)))))
		}
		start := time.Now()
		if err := b.Locker().Init(t.Context()); !errors.Is(err, quorum.ErrNoQuorum) || !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("Init = %v, want ErrNoQuorum with the cause", err)
		}
		testbed.Within(t, "Init", time.Since(start), time.Second, 2*time.Second)
	})
}
