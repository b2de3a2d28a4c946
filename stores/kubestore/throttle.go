package kubestore

import (
	"time"

	kerrors "k8s.io/apimachinery/pkg/api/errors"
)

// throttled implements [httpconn.Throttle.Rejected].
func throttled(err error) (retryAfter time.Duration, ok bool) {
	seconds, _ := kerrors.SuggestsClientDelay(err)
	return time.Duration(max(seconds, 0)) * time.Second, kerrors.IsTooManyRequests(err)
}
