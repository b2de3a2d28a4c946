package mw

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/quorumlock/quorum"
)

// HTTP wraps a handler so that at most one request per key is served at a time, across all
// processes that use the same stores. key returns the lock key for a request. If it returns "",
// the request is served without a lock; if it returns an error, the response is 400.
//
// By default requests do not wait. If the key is held, the response is 423 Locked, or 409 with
// [Conflict], with a Retry-After header. Use Locking(quorum.Wait(d)) to wait. If no quorum is
// available or the process has reached quorum.InFlight, the response is 503 with Retry-After.
//
// The request's context is canceled when the client disconnects or the lock is lost; in the latter
// case its cause is a [quorum.LostError]. The lock is released when the handler returns or panics.
// A buffered response is sent only afterwards, so the client's next request finds the lock free.
// Hung stores can delay it by the call timeout; flush in the handler if that matters.
//
// If the lock is lost before the handler starts its response, the response is 503 with Retry-After
// and without the handler's headers, and the handler's writes fail with [quorum.ErrLost]. Earlier
// side effects and a response that has started cannot be undone, so make the work idempotent or
// have the resource check the fencing token of [Lease].
//
// The handler's ResponseWriter supports [http.Flusher], [http.Hijacker] and
// [http.ResponseController] to the extent that the underlying writer does.
func HTTP(locks *quorum.Locker, key func(*http.Request) (string, error), next http.Handler, options ...HTTPOption) http.Handler {
	s := httpSettings{busy: http.StatusLocked, retry: time.Second, lock: []quorum.Option{quorum.Wait(0)}}
	for _, o := range options {
		if o != nil {
			o(&s)
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, err := key(r)
		switch {
		case err != nil:
			http.Error(w, "the request has no valid lock key", http.StatusBadRequest)
			return
		case name == "":
			next.ServeHTTP(w, r)
			return
		}
		began := false
		err = locks.Do(r.Context(), name, func(ctx context.Context, lease *quorum.Lease) error {
			began = true
			g := &lockedWriter{ResponseWriter: w, lease: lease, header: w.Header().Clone(), reject: s.reject}
			next.ServeHTTP(g, r.WithContext(contextWithLease(ctx, lease)))
			return g.check() // the handler may have written nothing
		}, s.lock...)
		if !began {
			s.reject(w, err)
		}
	})
}

// HTTPOption configures [HTTP].
type HTTPOption func(*httpSettings)

type httpSettings struct {
	busy  int
	retry time.Duration
	lock  []quorum.Option
}

// Conflict responds with 409 instead of 423 when the key is held.
func Conflict() HTTPOption {
	return func(s *httpSettings) { s.busy = http.StatusConflict }
}

// RetryAfter sets the Retry-After header of rejected requests, rounded up to whole seconds. The
// default is one second.
func RetryAfter(d time.Duration) HTTPOption {
	return func(s *httpSettings) { s.retry = d }
}

// Locking adds options for the acquisition, such as quorum.Wait or quorum.TTL.
func Locking(options ...quorum.Option) HTTPOption {
	return func(s *httpSettings) { s.lock = append(s.lock, options...) }
}

// reject responds to a request that did not acquire its lock or lost it. The message is sent to
// the client, so it reveals neither stores nor holders.
func (s httpSettings) reject(w http.ResponseWriter, err error) {
	status, text, again := http.StatusInternalServerError, "failed to lock the resource", false
	switch {
	case errors.Is(err, quorum.ErrLost):
		status, text, again = http.StatusServiceUnavailable, "the resource's lock was lost during the request; try again later", true
	case errors.Is(err, quorum.ErrHeld):
		status, text, again = s.busy, "the resource is locked by another request; try again later", true
	case errors.Is(err, quorum.ErrInvalidKey):
		status, text = http.StatusBadRequest, "the request has no valid lock key"
	case errors.Is(err, quorum.ErrNoQuorum), errors.Is(err, quorum.ErrExpired), errors.Is(err, quorum.ErrClosed),
		errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled): // the request ended before the stores responded
		status, text, again = http.StatusServiceUnavailable, "the resource's lock is temporarily unavailable; try again later", true
	}
	if again {
		seconds := (s.retry + time.Second - 1) / time.Second
		w.Header().Set("Retry-After", strconv.Itoa(int(max(seconds, 1))))
	}
	http.Error(w, text, status)
}

// lockedWriter is a ResponseWriter that rejects the request if the lock is lost before the
// response starts. It checks the lock only when the handler writes or returns, never from another
// goroutine, so it cannot race with the handler.
type lockedWriter struct {
	http.ResponseWriter
	lease  *quorum.Lease
	header http.Header // the response's header before the handler changed it
	reject func(http.ResponseWriter, error)
	begun  bool
	lost   error // set once the request has been rejected
}

// check returns nil if the response may be sent or has started. Otherwise it rejects the request.
func (w *lockedWriter) check() error {
	if w.begun || w.lost != nil {
		return w.lost
	}
	err := w.lease.Err()
	if !errors.Is(err, quorum.ErrLost) { // a release by the handler is not a loss
		return nil
	}
	w.lost = fmt.Errorf("mw: the request was rejected, so this response is discarded: %w", err)
	clear(w.Header()) // discard the headers of the handler's response
	maps.Copy(w.Header(), w.header)
	w.reject(w.ResponseWriter, err)
	return w.lost
}

func (w *lockedWriter) Write(b []byte) (int, error) {
	if err := w.check(); err != nil {
		return 0, err
	}
	w.begun = true
	return w.ResponseWriter.Write(b)
}

func (w *lockedWriter) WriteHeader(status int) {
	if w.check() != nil {
		return
	}
	// A 1xx status does not start the final response, except 101, which switches protocols.
	w.begun = w.begun || status >= http.StatusOK || status == http.StatusSwitchingProtocols
	w.ResponseWriter.WriteHeader(status)
}

// Flush implements [http.Flusher].
func (w *lockedWriter) Flush() { _ = w.FlushError() }

// FlushError is called by [http.ResponseController.Flush].
func (w *lockedWriter) FlushError() error {
	if err := w.check(); err != nil {
		return err
	}
	err := http.NewResponseController(w.ResponseWriter).Flush()
	w.begun = w.begun || !errors.Is(err, http.ErrNotSupported)
	return err
}

// Hijack implements [http.Hijacker]. A hijacked request can no longer be rejected.
func (w *lockedWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if err := w.check(); err != nil {
		return nil, nil, err
	}
	conn, buffer, err := http.NewResponseController(w.ResponseWriter).Hijack()
	w.begun = w.begun || err == nil
	return conn, buffer, err
}

// Unwrap returns the underlying writer for [http.ResponseController].
func (w *lockedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
