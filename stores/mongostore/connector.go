package mongostore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// Some failures are permanent for a MongoDB client, although a new client would work. For example, a client keeps the
// password that it was created with, so after a rotation it cannot open another connection. A store from a DSN
// therefore replaces its client after a failure with outdated credentials, and after a long time without a primary.

// outageLimit is how long a client may find no primary, and exceeds an election. A client ignores a
// primary whose term is below one that it has seen, so it would never use a rebuilt replica set.
var outageLimit = 20 * time.Second

// maxIdle is how long a connection may be idle and still be used, unless the DSN sets maxIdleTimeMS or minPoolSize.
// Gateways drop idle connections, the MongoDB driver never tests one, and a write cannot be repeated.
// A shorter limit would cost a job that runs every minute a handshake and a login each time.
var maxIdle = 3 * time.Minute

// connector owns the client of a DSN. It creates the client in the background on first use, because
// that resolves an SRV name, which can fail and cannot be canceled.
type connector struct {
	uri         url.URL
	dialer      tlsDialer // nil if the MongoDB driver handles TLS
	credentials func() *url.Userinfo

	mu      sync.Mutex
	current *attempt
	failed  bool      // the last command failed
	outage  time.Time // since when no primary was found, or zero
	stuck   bool      // the last command found no primary after outageLimit
	closed  bool
	running sync.WaitGroup
}

// attempt is one creation of a client. client and err are set before done is closed.
type attempt struct {
	user   *url.Userinfo
	done   chan struct{}
	client *mongo.Client
	err    error
}

// report notes the result of a command. An outage counts only up to the last failure, because an
// idle client may have recovered, and its replacement would forget the members that it discovered.
func (c *connector) report(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failed = err != nil
	if !errors.Is(err, errNoPrimary) {
		c.outage, c.stuck = time.Time{}, false
	} else if c.outage.IsZero() {
		c.outage = time.Now()
	} else {
		c.stuck = time.Since(c.outage) > outageLimit
	}
}

// client returns the current client, or replaces one that may never recover. A client cannot change
// its credentials, but its connections outlast them, so a rotation waits for a failure.
func (c *connector) client(ctx context.Context) (*mongo.Client, error) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, mongo.ErrClientDisconnected
	}
	a, user := c.current, c.credentials()
	mustRotate := a != nil && c.failed && a.user.String() != user.String()
	if a == nil || c.stuck || mustRotate {
		previous := a
		a = &attempt{user: user, done: make(chan struct{})}
		c.current = a
		c.failed, c.stuck = false, false
		c.outage = time.Time{}
		c.running.Go(func() { c.connect(a); _ = previous.disconnect() }) // exits within the resolver's timeout
	}
	c.mu.Unlock()
	select {
	case <-a.done:
		return a.client, a.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: resolving %s: %w", errNoPrimary, c.uri.Host, ctx.Err())
	}
}

func (c *connector) connect(a *attempt) {
	defer close(a.done)
	uri := c.uri
	uri.User = a.user
	settings := options.Client().ApplyURI(uri.String())
	if settings.MaxConnIdleTime == nil && (settings.MinPoolSize == nil || *settings.MinPoolSize == 0) {
		settings.SetMaxConnIdleTime(maxIdle)
	}
	if c.dialer != nil {
		settings.Dialer, settings.TLSConfig = c.dialer, nil
	}
	a.client, a.err = mongo.Connect(settings)
	if a.err != nil {
		a.err = fmt.Errorf("%w: check the DNS records of %s: %w", errNoPrimary, uri.Host, a.err)
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.current == a {
			c.current = nil // the next call tries again
		}
	}
}

func (a *attempt) disconnect() error {
	if a == nil {
		return nil
	}
	<-a.done
	if a.err != nil {
		return nil
	}
	// Disconnect waits for a server on which to end its sessions. With a deadline, it would also spin
	// until all connections are idle.
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer time.AfterFunc(time.Second, cancel).Stop()
	return a.client.Disconnect(ctx)
}

func (c *connector) close() error {
	c.mu.Lock()
	last := c.current
	c.closed = true
	c.mu.Unlock()
	c.running.Wait()
	return last.disconnect()
}
