package api_test

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func TestInitReportsRefusedConnectionsPromptly(t *testing.T) {
	inLossyBubble(t, 3, func(t *testing.T, b *bed) {
		for _, s := range b.spoil[:2] {
			s.Set(storetest.Always(storetest.Fail(quorum.Undelivered(fmt.Errorf("connect: %w", syscall.ECONNREFUSED)))))
		}
		start := time.Now()
		if err := b.locker().Init(t.Context()); !errors.Is(err, quorum.ErrNoQuorum) || !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("Init = %v, want ErrNoQuorum with the cause", err)
		}
		within(t, "Init", time.Since(start), time.Second, 2*time.Second)
	})
}
