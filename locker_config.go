package quorum

import (
	"cmp"
	"time"

	"github.com/quorumlock/quorum/internal/engine/membership"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// backendConfig is the part of a client's configuration on which all clients must agree.
type backendConfig struct {
	set    *CombinedStore
	maxTTL time.Duration

	// The following fields are set only for the joint set of a membership change; see Between. If the change lowers
	// MaxTTL from 60 s to 10 s, maxTTL is 60 s and ttlBound is 10 s. A Locker that misses the outcome of that change
	// may need a ttlCap of 10 s during the next one; see ttlCapIfMissed.
	from, to  membership.Side
	ttlBound  time.Duration // the shorter MaxTTL of the two sets
	ttlCap    time.Duration // a further limit on TTLs that is not part of the fingerprint, or 0
	unbounded bool          // the fingerprint omits ttlBound, because an earlier release began the change in that form
}

// fingerprint returns the fingerprint that clients with this configuration send.
func (c backendConfig) fingerprint() Fingerprint {
	if isJoint := c.ttlBound != 0; isJoint && !c.unbounded {
		return Fingerprint(c.set.shape.JointFingerprint(c.maxTTL, c.ttlBound))
	}
	return Fingerprint(c.set.shape.Fingerprint(c.maxTTL))
}

// withJoint returns c with unbounded set to match the given fingerprint, which is one of the joint set's two forms.
func (c backendConfig) withJoint(fingerprint uint64) backendConfig {
	if uint64(c.fingerprint()) != fingerprint {
		c.unbounded = !c.unbounded
	}
	return c
}

// ttlLimit returns the longest TTL of a lease.
func (c *backendConfig) ttlLimit() time.Duration {
	return min(cmp.Or(c.ttlBound, c.maxTTL), cmp.Or(c.ttlCap, c.maxTTL))
}

// queryLimit returns the timeout of a call that is not part of an acquisition.
func (b *backend) queryLimit() time.Duration {
	return cmp.Or(b.locker.defaults.callLimit, core.DefaultCallLimit(b.locker.defaults.ttl, 1))
}

// maxReadDoublings limits the timeout of a repeated inspection to four times the usual one, like that
// of a renewal.
const maxReadDoublings = 2

// readLimit returns the timeout of an inspection on behalf of a call with the settings s. It grows
// with the number of earlier timeouts, so that a call that keeps trying succeeds on slow stores.
func (b *backend) readLimit(s *leaseSettings, timeouts int) time.Duration {
	return max(b.queryLimit(), s.callLimit) << min(timeouts, maxReadDoublings)
}

// callLimit returns the timeout for one store call.
func (b *backend) callLimit(s *leaseSettings) time.Duration {
	if s.callLimit > 0 {
		return s.callLimit
	}
	return core.DefaultCallLimit(s.ttl, len(b.set.members))
}

// renewalBatches is the number of batches per renewal interval. Renewals that are due at almost
// the same time are sent together to share round trips.
const renewalBatches = 256

// leaseConfigFor is like newLeaseConfig, but reuses an existing configuration if possible.
func (b *backend) leaseConfigFor(s *leaseSettings) *core.LeaseConfig {
	switch {
	case s == &b.locker.defaults:
		return b.defaultLeaseConfig()
	case s.leaseConfig != nil && s.leaseConfig.Request.Set == uint64(b.fingerprint) && s.leaseConfig.Rule == b.set.shape.Rule:
		// The fingerprint ignores the order of the stores, but the rule refers to them by index.
		return s.leaseConfig
	}
	return b.newLeaseConfig(s)
}

// defaultLeaseConfig returns the shared configuration, and first replaces it if [Limits.Lingers] has changed
// in a store. A request that waits in only some of the stores makes a handover slower than one that waits in none.
func (b *backend) defaultLeaseConfig() *core.LeaseConfig {
	c := b.leaseConfig.Load()
	if c.Queues && c.Lingers != b.set.lingers() {
		c = b.newLeaseConfig(&b.locker.defaults)
		b.leaseConfig.Store(c)
	}
	return c
}

// newLeaseConfig returns the state machine configuration shared by leases with these settings.
func (b *backend) newLeaseConfig(s *leaseSettings) *core.LeaseConfig {
	c := &core.LeaseConfig{
		Config: core.Config{
			Rule: b.set.shape.Rule, AttemptTimeout: s.ttl, CallLimit: b.callLimit(s), ReleaseLimit: s.releaseLimit,
			DriftPPM: int64(s.driftRate * 1e6), DriftFixed: s.driftFixed,
			Doubles:   b.set.retryingMembers(), // a resent request may be granted after the release, so these need a tombstone
			Composite: b.set.shape.Nested(),    // some member is itself a set, whose requests may arrive after it has responded
			Request: core.Request{
				Mode: core.Mode(s.mode), Kind: core.Kind(s.kind), Order: core.Order(s.order), TTL: s.ttl, MaxTTL: b.maxTTL,
				Set: uint64(b.fingerprint), Label: b.locker.label(s.label),
			},
		},
		FailOnOutage: s.failOnOutage, Wait: s.wait, BackoffMin: s.backoffMin, BackoffMax: s.backoffMax,
		Expiring: s.expiring, MaxHold: s.maxHold, MinHold: s.minHold, TTLLimit: b.ttlLimit(),
	}
	if b.from.Set != nil {
		c.Bridge = &core.Bridge{Old: b.change.Old, Joint: c.Rule, OldStores: b.change.OldStores, From: b.change.From}
	}
	c.Margin, c.RenewalReserve = s.schedule().LeaseMargin(c.CallLimit)
	c.RenewEvery = s.schedule().Interval()
	c.RenewGranularity = c.RenewEvery / renewalBatches
	c.Watch = b.waiters.Watches()
	c.Queues = b.queues && s.queues()
	c.Lingers = c.Queues && b.set.lingers()
	if c.Watch && s.wait != 0 {
		c.Request.Wait = core.WaitWatch
	}
	return c
}
