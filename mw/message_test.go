package mw_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

type message struct{ key string }

func keyOf(m message) (string, error) {
	if m.key == "" {
		return "", errNoKey
	}
	return m.key, nil
}

var errNoKey = errors.New("the message has no key")

// inBubble runs a test in a synctest bubble, with a Locker on one memory store that supports fault
// injection.
func inBubble(t *testing.T, f func(t *testing.T, locks *quorum.Locker, store *storetest.Spoiled)) {
	synctest.Test(t, func(t *testing.T) {
		store := storetest.Spoil(memstore.New("memory", memstore.WithClock(clock.Go())))
		defer store.Close()
		locks, err := quorum.New(store, quorum.WithClock(clock.Go()))
		if err != nil {
			t.Fatal(err)
		}
		f(t, locks, store)
		if err := locks.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
}

func take(t *testing.T, locks *quorum.Locker, key string) *quorum.Lease {
	t.Helper()
	lease, err := locks.TryAcquire(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func TestMessageAppliesBusyPolicy(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
		handled := 0
		handle := func(context.Context, message) error { handled++; return nil }
		holder := take(t, locks, "order:7")
		for _, row := range []struct {
			busy mw.Busy
			want error
		}{{mw.Requeue, mw.ErrBusy}, {mw.Drop, nil}} {
			err := mw.Message(locks, keyOf, row.busy)(handle)(t.Context(), message{"order:7"})
			if !errors.Is(err, row.want) || (err == nil) != (row.want == nil) || handled != 0 {
				t.Errorf("policy %d: got %v, handled %d times", row.busy, err, handled)
			}
		}
		time.AfterFunc(time.Minute, func() { _ = holder.Release(context.Background()) })
		if err := mw.Message(locks, keyOf, mw.Wait)(handle)(t.Context(), message{"order:7"}); err != nil || handled != 1 {
			t.Errorf("waiting: %v, handled %d times", err, handled)
		}
		if err := mw.Message(locks, keyOf, mw.Requeue)(handle)(t.Context(), message{"order:8"}); err != nil || handled != 2 {
			t.Errorf("free: %v, handled %d times", err, handled)
		}
		if err := mw.Message(locks, keyOf, mw.Drop)(handle)(t.Context(), message{}); !errors.Is(err, errNoKey) || handled != 2 {
			t.Errorf("no key: %v, handled %d times", err, handled)
		}
	})
}

func TestOutageIsNotReportedAsBusy(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, store *storetest.Spoiled) {
		store.Set(storetest.Always(storetest.Fail(errors.New("connection refused"))))
		handle := func(context.Context, message) error { t.Error("handled without a lock"); return nil }
		for _, busy := range []mw.Busy{mw.Requeue, mw.Drop, mw.Wait} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			err := mw.Message(locks, keyOf, busy)(handle)(ctx, message{"k"})
			cancel()
			if !errors.Is(err, quorum.ErrNoQuorum) || errors.Is(err, mw.ErrBusy) || errors.Is(err, quorum.ErrHeld) {
				t.Errorf("policy %d: error during an outage = %v, want ErrNoQuorum", busy, err)
			}
		}
		w := httptest.NewRecorder()
		mw.HTTP(locks, pathOf, http.NotFoundHandler()).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/k", nil))
		if w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") != "1" {
			t.Errorf("HTTP: %d, retry after %q", w.Code, w.Header().Get("Retry-After"))
		}
		store.Set()
	})
}

func TestHandlerContextIsCanceledOnLoss(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, store *storetest.Spoiled) {
		err := mw.Message(locks, keyOf, mw.Requeue)(func(ctx context.Context, _ message) error {
			if mw.Lease(ctx).Token() < 1 || quorum.Held(ctx, "k") != nil {
				t.Error("the handler's context does not carry its lease")
			}
			store.Set(storetest.Always(storetest.Fail(errors.New("connection refused"))))
			<-ctx.Done()
			if lost := (*quorum.LostError)(nil); !errors.As(context.Cause(ctx), &lost) {
				t.Errorf("context cause = %v, want a LostError", context.Cause(ctx))
			}
			return nil // as if the handler had not noticed
		})(t.Context(), message{"k"})
		if !errors.Is(err, quorum.ErrLost) || errors.Is(err, mw.ErrBusy) {
			t.Errorf("error after the lock was lost = %v, want ErrLost", err)
		}
		store.Set()
	})
}

// A handler's own error is returned as it is, even if it looks like a held
// lock.
func TestMessageHandlerErrorIsNotReportedAsBusy(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
		for _, busy := range []mw.Busy{mw.Requeue, mw.Drop} {
			err := mw.Message(locks, keyOf, busy)(func(context.Context, message) error { return quorum.ErrHeld })(t.Context(), message{"k"})
			if !errors.Is(err, quorum.ErrHeld) || errors.Is(err, mw.ErrBusy) {
				t.Errorf("policy %d: got %v, want the handler's error", busy, err)
			}
		}
	})
}

// The Busy policy is independent of how long a message waits for its lock.
func TestMessageHonorsWaitOption(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
		handled := 0
		handle := func(context.Context, message) error { handled++; return nil }
		for i, busy := range []mw.Busy{mw.Requeue, mw.Drop} {
			holder := take(t, locks, "k")
			time.AfterFunc(time.Second, func() { _ = holder.Release(context.Background()) })
			if err := mw.Message(locks, keyOf, busy, quorum.Wait(2*time.Second))(handle)(t.Context(), message{"k"}); err != nil || handled != i+1 {
				t.Errorf("policy %d: got %v, handled %d times", busy, err, handled)
			}
		}
	})
}

// A failed release must not cause a redelivery.
func TestMessageIsHandledAlthoughTheReleaseFails(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, store *storetest.Spoiled) {
		failed := errors.New("bad order")
		for _, want := range []error{nil, failed} {
			err := mw.Message(locks, keyOf, mw.Requeue)(func(context.Context, message) error {
				store.Set(storetest.Always(storetest.Fail(errors.New("connection refused"))))
				return want
			})(t.Context(), message{"k"})
			if err != want {
				t.Errorf("the handler returned %v, but the middleware returned %v", want, err)
			}
			store.Set()
			time.Sleep(time.Minute) // until the vote has expired
		}
	})
}

func TestDropDoesNotAcknowledgeAMessageThatNobodyHandled(t *testing.T) {
	for name, faults := range map[string][]storetest.Fault{
		"slow stores":    {storetest.Latency(750 * time.Millisecond), storetest.LateReply(750 * time.Millisecond)},
		"slow responses": {storetest.LateReply(1500 * time.Millisecond)},
	} {
		for outage := 2 * time.Second; outage < 4*time.Second; outage += 50 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) {
				locks, network := storetest.NewProcess(t, storetest.Servers(3), quorum.Observe(func(quorum.Event) {}))
				for _, link := range network {
					link.Set(storetest.Always(faults...))
					time.AfterFunc(outage, func() { link.Set() })
				}
				handled := false
				handle := mw.Message(locks, keyOf, mw.Drop)(func(context.Context, message) error { handled = true; return nil })
				for handle(t.Context(), message{"k"}) != nil {
					time.Sleep(250 * time.Millisecond)
				}
				if !handled {
					t.Errorf("%s for %v: the message was acknowledged without being handled", name, outage)
				}
			})
		}
	}
}

func TestDropDoesNotTakeTheCallerForAnotherOwner(t *testing.T) {
	inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
		lock := mw.Message(locks, keyOf, mw.Drop)
		err := lock(lock(func(context.Context, message) error { return nil }))(t.Context(), message{"k"})
		if !errors.Is(err, mw.ErrBusy) {
			t.Errorf("got %v, want ErrBusy", err)
		}
	})
}
