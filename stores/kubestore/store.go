package kubestore

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/client-go/rest"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/storekit/httpconn"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// Store is a quorum member backed by one Kubernetes namespace. It is safe for concurrent use.
type Store struct {
	remote    modelstore.Remote
	client    rest.Interface
	namespace string
	prefix    string
	owned     io.Closer // the client's connections, if Opener created them

	clock clock.Clock      // measures the expiry of votes
	wall  func() time.Time // the wall clock, which the high-water mark follows
	hooks testHooks

	connections  httpconn.Tracker
	throttle     httpconn.Throttle
	history      modelstore.History
	observed     observations
	races        *modelstore.Races
	texts        modelstore.ValueCache[*snapshot]
	cleaner      modelstore.Background
	cleanedExtra atomic.Bool // cleanAfterNewKey has started its round
	probing      sync.Mutex  // held while a watch probes the connection
}

// Callers discover these interfaces with quorum.As.
var (
	_ quorum.Store      = (*Store)(nil)
	_ quorum.HighWater  = (*Store)(nil)
	_ quorum.Inspector  = (*Store)(nil)
	_ quorum.Membership = (*Store)(nil)
	_ quorum.Watcher    = (*Store)(nil)
	_ io.Closer         = (*Store)(nil)
)

// testHooks are set by tests only.
type testHooks struct {
	afterDecision func() // called between a decision and its write
}

// MinTTL is the shortest TTL that the store accepts. A Lease displays its duration in whole
// seconds, and a request to an API server takes tens of milliseconds.
const MinTTL = time.Second

// New returns a store in one namespace of the client's cluster. All clients of the store must use
// the same name. New performs no I/O.
//
// The client must be for the group coordination.k8s.io/v1, such as
// clientset.CoordinationV1().RESTClient(). By default client-go limits a client to five requests
// per second. Set QPS in its config to the rate that your locks need, or to -1 for no limit.
func New(name string, client rest.Interface, namespace string, options ...Option) (*Store, error) {
	switch {
	case name == "":
		return nil, fmt.Errorf("%w: the store name is empty", quorum.ErrInvalidOption)
	case client == nil:
		return nil, fmt.Errorf("%w: store %s: the client is nil", quorum.ErrInvalidOption, name)
	case !labelPattern().MatchString(namespace):
		return nil, fmt.Errorf("%w: store %s: %q is not a valid namespace name", quorum.ErrInvalidOption, name, namespace)
	}
	s := &Store{
		client: client, namespace: namespace, prefix: defaultPrefix,
		clock: clock.System(), wall: time.Now, races: modelstore.NewRaces(),
	}
	s.connections.Drain, s.throttle.Rejected = s.drain, throttled
	s.remote.Member = request.Member{Kind: "kube", Name: name}
	s.remote.Explain = explain
	s.remote.Identify = s.server
	s.remote.Limits = quorum.Limits{
		MinTTL:  MinTTL,
		MaxKey:  request.MaxKey,
		Reach:   quorum.ReachCluster,
		Shares:  true,
		Watches: true,
		Forgets: true, // if its etcd is erased or a backup is restored
		Observe: MinTTL,
		Cost:    4,
	}
	for _, option := range options {
		if option == nil {
			return nil, fmt.Errorf("%w: store %s: an Option is nil", quorum.ErrInvalidOption, name)
		}
		if err := option(s); err != nil {
			return nil, fmt.Errorf("store %s: %w", name, err)
		}
	}
	return s, nil
}

// Name implements [quorum.Store].
func (s *Store) Name() string { return s.remote.Member.Name }

// Limits implements [quorum.Store].
func (s *Store) Limits() quorum.Limits { return s.remote.Limits }

// StopCleanup ends the background cleanup permanently. It first lets a running cleanup continue until
// ctx is done, but for at most two seconds. [quorum.Locker.Close] calls it for a store from [Opener].
func (s *Store) StopCleanup(ctx context.Context) {
	defer context.AfterFunc(ctx, s.cleaner.Close)() // ends when the canceled cleanup has returned
	s.cleaner.Wait(closeGrace)
	s.cleaner.Close()
}

// Close gives a running cleanup up to two seconds to finish, and then stops it. It closes the
// connections of a store from [Opener], but not a client passed to [New].
func (s *Store) Close() error {
	s.StopCleanup(context.Background())
	if s.owned == nil {
		return nil
	}
	return s.owned.Close()
}

// Acquire implements [quorum.Store]. The store has no queue, so [Store.Watch] wakes all waiters alike.
func (s *Store) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if request.Queued(&r) {
		r.Wait = quorum.WaitWatch
	}
	c := s.newCall(request.Acquire, &r)
	grant, err := c.decider(ctx).Acquire(ctx, r)
	c.markOverdue(err)
	return grant, err
}

// Extend implements [quorum.Store].
func (s *Store) Extend(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	return s.newCall(request.Extend, &r).decider(ctx).Extend(ctx, r)
}

// Release implements [quorum.Store].
func (s *Store) Release(ctx context.Context, r quorum.Request) error {
	ctx, cancel := request.Bound(ctx, r.Limit)
	defer cancel()
	defer s.quarantineIfRestored(ctx, r)
	return s.newCall(request.Release, &r).decider(ctx).Release(ctx, r)
}

// Inspect implements [quorum.Inspector]. A holder's Left counts from when this client first saw
// the vote. Since is measured by the holder's clock.
func (s *Store) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	return s.newCall(request.Inspect, &r).decider(ctx).Inspect(ctx, r)
}

// ReadStep implements [quorum.HighWater]. A client can end a quarantine once it has observed it
// for MaxTTL.
func (s *Store) ReadStep(ctx context.Context, r quorum.Request) (quorum.Step, error) {
	return s.newCall(request.ReadStep, &r).decider(ctx).ReadStep(ctx, r)
}

// Raise implements [quorum.HighWater].
func (s *Store) Raise(ctx context.Context, r quorum.Request, o quorum.Raise) error {
	return s.newCall(request.Raise, &r).decider(ctx).Raise(ctx, r, o)
}

// Serves implements [quorum.Membership].
func (s *Store) Serves(ctx context.Context, r quorum.Request) ([]quorum.Fingerprint, error) {
	return s.newCall(request.ReadSets, &r).decider(ctx).Serves(ctx, r)
}

// Serve implements [quorum.Membership].
func (s *Store) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	return s.newCall(request.Serve, &r).decider(ctx).Serve(ctx, r, from, to)
}

func (s *Store) newCall(v request.Verb, r *quorum.Request) *call {
	return &call{Store: s, Call: s.remote.Begin(v, r)}
}

// decider returns the model store that executes the call.
func (c *call) decider(ctx context.Context) *modelstore.Store {
	if err := c.throttle.AdmitCall(ctx, &c.Call); err != nil {
		return c.Reject(err)
	}
	return c.Decider(ctx, c)
}

// Option configures a [Store].
type Option func(*Store) error

const defaultPrefix = "quorum"

// labelPattern matches strings that are valid as a namespace, as the start of a Lease name and as a
// label value.
var labelPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$`) })

// Prefix sets the prefix of all Lease names. The default is "quorum". It must consist of 1 to 63
// lowercase letters, digits and hyphens, and must not start or end with a hyphen. Locks under
// different prefixes are independent.
func Prefix(prefix string) Option {
	return func(s *Store) error {
		if !labelPattern().MatchString(prefix) {
			return fmt.Errorf("%w: Prefix(%q): must consist of 1 to 63 lowercase letters, digits and hyphens, "+
				"and must not start or end with a hyphen", quorum.ErrInvalidOption, prefix)
		}
		s.prefix = prefix
		return nil
	}
}
