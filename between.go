package quorum

import "fmt"

// Between returns the Locker that clients use during a membership change; see [Change]. Its locks
// need a quorum of both sets (see [Joint]), so they exclude the clients of either. from and to are
// Lockers configured for the two sets, identically on all clients. Between shares their stores,
// and the caller remains responsible for closing both.
//
// It uses the settings of to with options applied, with two exceptions. MaxTTL is the longer of
// the two, because a store may have lost a vote of either set. TTL is capped at the shorter
// MaxTTL, because stores do not know the MaxTTL of the sets they serve, and a client with the
// shorter one would truncate a longer vote.
func Between(from, to *Locker, options ...Option) (*Locker, error) {
	c, err := betweenConfig(from, to)
	if err != nil {
		return nil, err
	}
	return newBetween(c, to, options)
}

func betweenConfig(from, to *Locker) (backendConfig, error) {
	if from == nil || to == nil {
		return backendConfig{}, fmt.Errorf("%w: Between requires two non-nil Lockers", ErrInvalidOption)
	}
	return jointConfig(sides(from, to))
}

// newBetween returns a Locker for the joint set c, with the settings of to.
func newBetween(c backendConfig, to *Locker, options []Option) (*Locker, error) {
	s, err := betweenSettings(c, to, options)
	if err != nil {
		return nil, err
	}
	return newLocker(c, s)
}

func betweenSettings(c backendConfig, to *Locker, options []Option) (settings, error) {
	s := *to.defaults.limitTTL(c.ttlLimit())
	s.maxTTL = c.maxTTL
	s, err := s.with(options, false)
	switch {
	case err != nil:
		return s, err
	case s.maxTTL != c.maxTTL:
		return s, fmt.Errorf("%w: MaxTTL passed to Between must equal the longer MaxTTL of the two sets", ErrInvalidOption)
	}
	return s, s.check(&c)
}

// jointConfig returns the configuration of the clients that are between two sets; see [Between].
func jointConfig(from, to *backend) (backendConfig, error) {
	if from == nil || to == nil {
		return backendConfig{}, fmt.Errorf("%w: Joint requires two non-nil sets", ErrInvalidOption)
	}
	set, err := Joint(from.set, to.set)
	return backendConfig{
		set: set, maxTTL: max(from.maxTTL, to.maxTTL), ttlBound: min(from.maxTTL, to.maxTTL), from: from.side(), to: to.side(),
	}, err
}
