package redisstore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/quorumlock/quorum"
)

// This file keeps calls off connections that are dead or lead to the wrong server.
//
// Gateways drop idle connections silently. For example, a job that locks once an hour would send its Acquire into a
// dropped connection and time out. After a period without responses, the store therefore tests its connections before
// it uses them; see [trust].
//
// After a failover, open connections still lead to the former primary, which may keep accepting writes while new
// clients reach its successor. The store therefore checks regularly which server a new connection reaches, and closes
// its idle connections after a change; see [node.checkAddress].

// trustWindow is how long after the last response connections are used without a test. Servers,
// load balancers and NATs drop idle connections, often silently, and a call on such a connection
// is lost.
const trustWindow = 10 * time.Second

// testGrace is how long timeouts are ignored after a successful test, because a call may have
// spent its time waiting for that test.
const testGrace = 2 * time.Second

// trust tracks whether a client's connections can be used without a test.
type trust struct {
	lastResponse atomic.Int64 // in Unix nanoseconds, because the monotonic clock stops during system sleep
	lastTest     atomic.Int64 // time of the last successful test, in Unix nanoseconds
	testTook     atomic.Int64 // duration of that test
	suspect      atomic.Bool  // a request got no response since the last test
}

// note records the result of a request.
func (t *trust) note(err error) {
	switch {
	case responded(err):
		t.lastResponse.Store(time.Now().UnixNano())
	case !errors.Is(err, context.Canceled) && !within(testGrace, &t.lastTest):
		t.suspect.Store(true)
	}
}

// responded reports whether err is nil or an error response from the server.
func responded(err error) bool {
	_, isReply := errors.AsType[redis.Error](err)
	return err == nil || isReply
}

func isTimeout(err error) bool {
	var timeout interface{ Timeout() bool }
	return errors.As(err, &timeout) && timeout.Timeout()
}

func (t *trust) trusted() bool { return !t.suspect.Load() && within(trustWindow, &t.lastResponse) }

// checkTimeLeft returns an error if a call has less than a round trip left after waiting for a
// connection. Sending it would time out and close the new connection, so the next call would have
// to wait again. A new connection takes at least three round trips.
//
// A test that ended before the call began says nothing about it, because a partition or a pause
// may have prolonged that test.
func (t *trust) checkTimeLeft(ctx context.Context, began time.Time) error {
	if t.lastTest.Load() < began.UnixNano() {
		return nil
	}
	roundTrip := time.Duration(t.testTook.Load() / 3)
	if end, ok := ctx.Deadline(); ok && time.Until(end) < roundTrip {
		return quorum.Undelivered(fmt.Errorf("too little time left after connecting: %w", context.DeadlineExceeded))
	}
	return nil
}

// within reports whether less than d has passed since then.
func within(d time.Duration, then *atomic.Int64) bool {
	since := time.Duration(time.Now().UnixNano() - then.Load())
	return 0 <= since && since < d
}

// connect ensures that the client has a working connection, unless the server responded recently.
// It tests all idle connections concurrently, because they probably broke together, and the client
// discards those that fail. Dialing may take longer than a call's timeout, so the timeout starts
// at limit and doubles in each round.
func (b *batcher) connect(ctx context.Context, limit time.Duration) error {
	if b.trust.trusted() {
		return nil
	}
	for {
		began := time.Now()
		idle, err := b.testConnections(ctx, limit)
		switch {
		case err == nil:
			b.trust.lastTest.Store(time.Now().UnixNano())
			b.trust.testTook.Store(int64(time.Since(began)))
			b.trust.suspect.Store(false)
			return nil
		case ctx.Err() != nil, idle == 0 && !isTimeout(err):
			return err
		}
		limit *= 2
	}
}

// testConnections sends a command on every idle connection, or on a new one if there is none. It
// returns the number of idle connections, and an error unless both the main pool and the pipeline
// pool, if any, have a working connection. It skips a main pool that calls bypass.
func (b *batcher) testConnections(ctx context.Context, limit time.Duration) (idle int, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	type result struct {
		pipelined bool
		err       error
	}
	stats := b.client.PoolStats()
	counts := map[bool]int{false: int(stats.IdleConns)}
	if stats.PipelineStats != nil {
		counts[true] = int(stats.PipelineStats.IdleConns)
	}
	if b.bypassesMainPool() {
		delete(counts, false)
	}
	results, sent := make(chan result, counts[false]+counts[true]+len(counts)), 0
	for pipelined, n := range counts {
		idle += n
		for range max(n, 1) {
			sent++
			go func() { results <- result{pipelined, b.testConnection(ctx, pipelined)} }() // ends with a response or a timeout
		}
	}
	awaitProgress := map[bool]bool{}
	for range sent {
		select {
		case r := <-results:
			if r.err == nil {
				awaitProgress[r.pipelined] = true
			} else {
				err = r.err
			}
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if len(awaitProgress) == len(counts) {
		return idle, nil
	}
	return idle, err
}

// testConnection sends UNWATCH, which has no effect and is in the documented ACL. An error
// response also shows that the connection works.
func (b *batcher) testConnection(ctx context.Context, pipelined bool) (err error) {
	defer func() {
		if p := recover(); p != nil { // a client hook panicked
			err = errAborted
		}
	}()
	cmd := redis.NewStatusCmd(ctx, "unwatch")
	if pipelined {
		pipe := b.client.Pipeline()
		_ = pipe.Process(ctx, cmd)
		_, err = pipe.Exec(ctx)
	} else {
		err = b.client.Process(ctx, cmd)
	}
	b.trust.note(err)
	if responded(err) {
		return nil
	}
	return err
}

// closeIdleConnections empties the client's pools, so that the next request reaches the server
// that a new process would reach. Connections that are in use are not affected.
//
// go-redis has no method for this, but it discards a connection on which it failed to write a
// command. Nothing is sent, so this also works if the previous server is unresponsive.
func (b *batcher) closeIdleConnections(ctx context.Context) {
	for n := b.client.PoolStats().IdleConns; n > 0; n = min(n-1, b.client.PoolStats().IdleConns) {
		_ = b.client.Do(ctx, "ping", unwritable{})
	}
	for n := idlePipelineConnections(b.client); n > 0; n = min(n-1, idlePipelineConnections(b.client)) {
		pipe := b.client.Pipeline()
		pipe.Do(ctx, "ping", unwritable{})
		_, _ = pipe.Exec(ctx)
	}
}

// idlePipelineConnections returns 0 for a client without a separate pool for pipelines.
func idlePipelineConnections(c redis.UniversalClient) uint32 {
	if stats := c.PoolStats().PipelineStats; stats != nil {
		return stats.IdleConns
	}
	return 0
}

// unwritable is a command argument that cannot be encoded. Only the client's hooks see its error.
type unwritable struct{}

func (unwritable) MarshalBinary() ([]byte, error) {
	return nil, errors.New("redisstore: closing an idle connection")
}

// spareConnections is the number of requests that a new Locker sends alongside its first
// acquisition: it reads the high-water mark and the state of value recovery.
const spareConnections = 2

// warmUp opens spare connections while a client that the store owns loads its first scripts.
// Otherwise the requests that wait for the load would compete for its one connection, and the
// losers would start a handshake with most of their time already spent.
//
// wait returns when the connections are ready, or after a quarter of the time spent so far.
func (n *node) warmUp(ctx context.Context) (wait func()) {
	if n.warmed || n.store.closer == nil {
		return func() {}
	}
	n.warmed = true
	start, ready := time.Now(), make(chan error, spareConnections)
	for range spareConnections {
		go func() { ready <- n.client.Do(ctx, "unwatch").Err() }() // ends with a response, the deadline of ctx or Close
	}
	return func() {
		timeout := time.After(time.Since(start) / 4)
		for range spareConnections {
			select {
			case <-ready:
			case <-timeout:
				return
			}
		}
	}
}

const (
	minAddressInterval = time.Second
	addressTimeout     = 2 * time.Second
)

// scheduleAddressCheck sets the time of the next address check. Checks are frequent enough for
// an active client to leave the previous server before the new one ends its quarantine. It
// returns false if another goroutine has already replaced the previous time.
func (s *scriptSet) scheduleAddressCheck(previous int64) bool {
	return s.addressCheckAt.CompareAndSwap(previous, time.Now().Add(max(s.maxTTL/4, minAddressInterval)).UnixNano())
}

// expediteAddressCheck brings the next check forward, because a server that rejects all writes
// may have been replaced.
func (s *scriptSet) expediteAddressCheck() {
	due := s.addressCheckAt.Load()
	s.addressCheckAt.CompareAndSwap(due, min(due, time.Now().Add(minAddressInterval).UnixNano()))
}

// checkAddress detects changes that no script reveals: the address has moved although the
// previous server is still a primary, or the server's settings have become unsafe. It queries the
// server on a new connection and, after a change, marks the scripts so that the next call reloads
// them. A failed check changes nothing, so open connections survive a password rotation.
//
// The check runs in the background and closes the returned channel. The channel is nil if no
// check is due at now, in Unix nanoseconds.
func (n *node) checkAddress(scripts *scriptSet, now int64) <-chan struct{} {
	if due := scripts.addressCheckAt.Load(); now < due || !scripts.scheduleAddressCheck(due) {
		return nil
	}
	c, direct := n.client.(*redis.Client)
	if !direct || n.store.runID != "" {
		return nil
	}
	done := make(chan struct{})
	go func() { // ends after addressTimeout at the latest
		defer close(done)
		if info, err := n.store.dialServerInfo(c.Options()); err == nil && n.store.needsReload(scripts, info) {
			scripts.demoted.Store(true)
		}
	}()
	return done
}

// addressMoved runs a due address check and waits up to limit for its result. It is for a client
// that has been idle, during which the new server may have ended its quarantine.
func (n *node) addressMoved(scripts *scriptSet, limit time.Duration) bool {
	if done := n.checkAddress(scripts, time.Now().UnixNano()); done != nil {
		select {
		case <-done:
		case <-time.After(limit):
		}
	}
	return scripts.demoted.Load()
}

// needsReload reports whether the server differs in a relevant way from when scripts were loaded.
func (s *Store) needsReload(scripts *scriptSet, info *serverInfo) bool {
	promoted := info.wasReplica && info.replicationID != scripts.replicationID // the ID also changes with the first replica
	return info.runID != scripts.runID || promoted || s.checkServer(info) != nil ||
		!slices.Equal(info.durability.unmet, s.server.Load().durability.unmet)
}

// dialServerInfo queries the server that a new connection reaches.
func (s *Store) dialServerInfo(o *redis.Options) (info *serverInfo, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), addressTimeout)
	defer cancel()
	c := redis.NewClient(singleConnection(o))
	defer c.Close()
	err = c.Watch(ctx, func(tx *redis.Tx) (err error) {
		info, err = s.readServerInfo(ctx, tx)
		return err
	})
	return info, err
}

// singleConnection returns the options of a client with one connection to the server of o.
func singleConnection(o *redis.Options) *redis.Options {
	return &redis.Options{
		Network: o.Network, Addr: o.Addr, Dialer: quiet(o.Dialer), OnConnect: o.OnConnect, Protocol: o.Protocol,
		Username: o.Username, Password: o.Password, CredentialsProvider: o.CredentialsProvider,
		CredentialsProviderContext: o.CredentialsProviderContext, StreamingCredentialsProvider: o.StreamingCredentialsProvider,
		MaxRetries: -1, ContextTimeoutEnabled: true, DisableIdentity: true, PoolSize: 1, PipelinePoolSize: -1,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// QuietDialer returns a Dialer whose failures go-redis does not log. Otherwise its process-wide
// logger prints several lines per second while a server is down, duplicating quorum's errors and
// events. Clients opened from a DSN already use it.
//
//	options.Dialer = redisstore.QuietDialer(options)
//
// A failed dial returns a connection that fails on first use, so DialerRetries has no effect.
func QuietDialer(o *redis.Options) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return quiet(redis.NewDialer(o))
}

type dialer = func(ctx context.Context, network, addr string) (net.Conn, error)

// quiet defers the errors of dial to the first use of the connection.
func quiet(dial dialer) dialer {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		if err == nil {
			return c, nil
		}
		broken, _ := net.Pipe()
		return failedConn{broken, fmt.Errorf("connect: %w", err)}, nil // go-redis unwraps the error once
	}
}

// failedConn is a connection whose reads and writes return the error of a failed dial.
type failedConn struct {
	net.Conn
	err error
}

func (c failedConn) Read([]byte) (int, error)  { return 0, c.err }
func (c failedConn) Write([]byte) (int, error) { return 0, c.err }

// dialAndPing returns a connection on which the server has responded, possibly with an error.
func dialAndPing(ctx context.Context, dial dialer, network, addr string) (net.Conn, error) {
	conn, err := dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	if err := sendRaw(ctx, conn, "PING"); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// sendRaw sends a command without the handshake of go-redis, and waits for the first line of
// the response. It closes conn if ctx is done first.
func sendRaw(ctx context.Context, conn net.Conn, command string) error {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // ends immediately
	_, err := fmt.Fprintf(conn, "*1\r\n$%d\r\n%s\r\n", len(command), command)
	if err == nil {
		_, err = bufio.NewReader(conn).ReadSlice('\n')
	}
	if !stop() {
		return ctx.Err()
	}
	return err
}
