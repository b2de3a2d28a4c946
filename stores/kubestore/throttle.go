package kubestore

import (
	"context"
	"time"

	kerrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/quorumlock/quorum/internal/storekit/httpconn"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// throttled implements [httpconn.Throttle.Rejected].
func throttled(err error) (retryAfter time.Duration, ok bool) {
	seconds, _ := kerrors.SuggestsClientDelay(err)
	return time.Duration(max(seconds, 0)) * time.Second, kerrors.IsTooManyRequests(err)
}

// admit delays the call while the API server has asked for a pause.
func (c *call) admit(ctx context.Context) error {
	ctx, cancel := c.Bound(ctx)
	defer cancel()
	if c.Verb == request.Extend || c.Verb == request.Release {
		return c.throttle.Admit(ctx, httpconn.HolderPause(c.Request.TTL))
	}
	return c.throttle.Admit(ctx, httpconn.MaxPause)
}
