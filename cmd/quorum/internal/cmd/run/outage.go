//go:build unix

package run

import (
	"context"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// The pause between two attempts during an outage doubles within these limits.
const (
	firstOutagePause   = 100 * time.Millisecond
	longestOutagePause = 500 * time.Millisecond
)

// retryDuringOutage calls try, and repeats it until the deadline while too few stores are available.
// It returns the last result.
func retryDuringOutage(ctx context.Context, deadline time.Time, try func() error) error {
	for pause := firstOutagePause; ; pause = min(2*pause, longestOutagePause) {
		err := try()
		if exit.Code(err) != exit.Outage || !time.Now().Before(deadline) || !delay.Sleep(ctx, pause) {
			return err
		}
	}
}
