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
// A small response is buffered until then, so the client's next request finds the lock free. Hung
// stores can delay it by the call timeout; flush in the handler if that matters. A response that is
// flushed or exceeds the server's buffer can arrive before the release, so let requests wait
// briefly if a client sends them back to back.
//
// Put [http.TimeoutHandler] outside HTTP. Inside, it returns while its handler is still running,
// which releases the lock and lets two handlers overlap.
//
// Once the lock is lost, the handler's writes fail with [quorum.ErrLost]. If the response has not
// started, it is 503 with Retry-After and without the handler's headers. Otherwise HTTP aborts it,
// so that the client does not take a part for the whole: under an [http.Server], it panics with
// [http.ErrAbortHandler], which recovery middleware must pass on. A hijacked connection is left to
// the handler. Earlier side effects cannot be undone, so make the work idempotent or have the
// resource check the fencing token of [Lease].
//
// [quorum.Locker.Close] cancels the request's context too. A response that the handler starts afterwards is
// delivered. Otherwise the handler may have given up, so the request ends as if the lock had been lost.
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
		var locked *lockedWriter
		err = locks.Do(r.Context(), name, func(ctx context.Context, lease *quorum.Lease) error {
			locked = &lockedWriter{ResponseWriter: w, ctx: ctx, lease: lease, header: w.Header().Clone(), reject: s.reject}
			inner := r.WithContext(contextWithLease(ctx, lease))
			defer removeUploads(inner, r)
			next.ServeHTTP(locked, inner)
			return locked.finish()
		}, s.lock...)
		switch {
		case locked == nil:
			s.reject(w, err)
		case locked.isCutShort() && recoversAbort(r):
			panic(http.ErrAbortHandler)
		}
	})
}

// removeUploads deletes the temporary files of a form that was parsed on a copy of the request. The
// server deletes only those of the original.
func removeUploads(copied, original *http.Request) {
	if form := copied.MultipartForm; form != nil && form != original.MultipartForm {
		_ = form.RemoveAll() // the handler may have moved a file
	}
}

// recoversAbort reports whether r comes from an [http.Server]. Other callers of a handler, such as
// tests and serverless adapters, might crash on [http.ErrAbortHandler].
func recoversAbort(r *http.Request) bool { return r.Context().Value(http.ServerContextKey) != nil }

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
	status, text := http.StatusInternalServerError, "failed to lock the resource"
	again := false
	switch {
	case errors.Is(err, quorum.ErrLost):
		status, text = http.StatusServiceUnavailable, "the resource's lock was lost during the request; try again later"
		again = true
	case errors.Is(err, quorum.ErrHeld):
		status, text = s.busy, "the resource is locked by another request; try again later"
		again = true
	case errors.Is(err, quorum.ErrInvalidKey):
		status, text = http.StatusBadRequest, "the request has no valid lock key"
	case errors.Is(err, quorum.ErrNoQuorum), errors.Is(err, quorum.ErrExpired), errors.Is(err, quorum.ErrClosed),
		errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled): // the request ended before the stores responded
		status, text = http.StatusServiceUnavailable, "the resource's lock is temporarily unavailable; try again later"
		again = true
	}
	if again {
		seconds := (s.retry + time.Second - 1) / time.Second
		w.Header().Set("Retry-After", strconv.Itoa(int(max(seconds, 1))))
	}
	http.Error(w, text, status)
}

// lockedWriter is a ResponseWriter that stops the response when the lock is lost. It checks the lock
// only when the handler writes or returns, never from another goroutine, so it cannot race with the
// handler.
type lockedWriter struct {
	http.ResponseWriter
	ctx      context.Context
	lease    *quorum.Lease
	header   http.Header // the response's header before the handler changed it
	reject   func(http.ResponseWriter, error)
	begun    bool // the handler has started its response
	closing  bool // Close had canceled ctx by then
	hijacked bool
	lost     error // set by fail
}

// isCutShort reports whether the lock was lost in the middle of the handler's response.
func (w *lockedWriter) isCutShort() bool { return w.begun && w.lost != nil }

// check returns nil if the handler may write. Otherwise it fails the request.
func (w *lockedWriter) check() error {
	if w.hijacked || w.lost != nil {
		return w.lost
	}
	if !w.begun {
		w.closing = context.Cause(w.ctx) == quorum.ErrClosed
	}
	err := quorum.Held(w.ctx, w.lease.Key()) // follows a promotion
	if !errors.Is(err, quorum.ErrLost) {     // a release by the handler is not a loss
		return nil
	}
	return w.fail(err)
}

// finish is check for a handler that has returned, perhaps without writing since a loss or Close.
func (w *lockedWriter) finish() error {
	if err := w.check(); err != nil || w.hijacked || (w.begun && w.closing) || context.Cause(w.ctx) != quorum.ErrClosed {
		return err
	}
	return w.fail(quorum.ErrClosed)
}

// fail rejects the request, or marks its response as cut short.
func (w *lockedWriter) fail(err error) error {
	if w.begun {
		w.lost = fmt.Errorf("mw: the response is aborted: %w", err)
		return w.lost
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

// Hijack implements [http.Hijacker]. A hijacked request can no longer be rejected or aborted.
func (w *lockedWriter) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if err := w.check(); err != nil {
		return nil, nil, err
	}
	conn, buffer, err := http.NewResponseController(w.ResponseWriter).Hijack()
	w.hijacked = w.hijacked || err == nil
	return conn, buffer, err
}

// Unwrap returns the underlying writer for [http.ResponseController].
func (w *lockedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
