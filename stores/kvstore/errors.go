package kvstore

import (
	"errors"
	"io/fs"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/neterror"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// ErrThrottled means that the server rejected a request because its clients exceed a rate limit. If a
// [Driver] wraps it, the store backs off according to the share of throttled calls.
var ErrThrottled = errors.New("requests are throttled")

// wrap describes a failed operation, and leaves its outcome unknown. It returns nil if err is nil.
func (s *Store) wrap(v request.Verb, key string, err error) error {
	if err == nil {
		return nil
	}
	return s.member.Wrap(v, key, neterror.ExplainTLS(withoutOutcome(err)))
}

// withoutOutcome removes a driver's claim that a request had no effect. The claim covers one
// request, but an earlier write of the same call may have been applied.
func withoutOutcome(err error) error {
	if quorum.OutcomeOf(err) == quorum.OutcomeUnknown {
		return err
	}
	if cause := errors.Unwrap(err); quorum.OutcomeOf(cause) == quorum.OutcomeUnknown {
		return cause
	}
	// The outcome is deeper in the chain, so only the message and the kind can be kept.
	plain := errors.New(err.Error())
	for _, kind := range []error{quorum.ErrUnsupported, quorum.ErrNotWritable, quorum.ErrNoSchema, fs.ErrPermission, ErrThrottled} {
		if errors.Is(err, kind) {
			plain = request.Classify(plain, kind)
		}
	}
	return plain
}

// mayBeApplied reports whether a write with this result has or may have an effect.
func mayBeApplied(version string, err error) bool {
	return version != "" || (err != nil && quorum.OutcomeOf(err) != quorum.OutcomeUndelivered)
}
