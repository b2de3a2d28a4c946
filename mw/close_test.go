package mw_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/storetest"
)

// outlastClose starts Close, and returns a second after it has canceled ctx.
func outlastClose(ctx context.Context, locks *quorum.Locker) {
	go locks.Close(context.Background()) // exits once the handler has returned
	<-ctx.Done()
	time.Sleep(time.Second)
}

func TestHandledMessageIsAcknowledgedWhileCloseWaits(t *testing.T) {
	for _, result := range []error{nil, context.Canceled} {
		inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
			handle := mw.Message(locks, keyOf, mw.Requeue)(func(ctx context.Context, _ message) error {
				outlastClose(ctx, locks)
				return result
			})
			if err := handle(t.Context(), message{"k"}); !errors.Is(err, result) {
				t.Errorf("the handler returned %v, but the middleware %v", result, err)
			}
		})
	}
}

func TestCloseLetsOnlyALaterResponseStand(t *testing.T) {
	for _, tc := range []struct {
		name, before, after string
		status              int
		aborted             bool
	}{
		{"the handler responds", "", "done", http.StatusOK, false},
		{"the handler gives up", "", "", http.StatusServiceUnavailable, false},
		{"the response may be cut short", "first part", "second part", http.StatusOK, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, locks *quorum.Locker, _ *storetest.Spoiled) {
				handler := mw.HTTP(locks, pathOf, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if tc.before != "" {
						_, _ = io.WriteString(w, tc.before)
					}
					if outlastClose(r.Context(), locks); tc.after != "" {
						_, _ = io.WriteString(w, tc.after)
					}
				}))
				response := httptest.NewRecorder()
				defer func() {
					if aborted := recover() == http.ErrAbortHandler; aborted != tc.aborted || response.Code != tc.status {
						t.Errorf("status %d, aborted: %v", response.Code, aborted)
					}
				}()
				ctx := context.WithValue(t.Context(), http.ServerContextKey, new(http.Server))
				handler.ServeHTTP(response, httptest.NewRequestWithContext(ctx, "POST", "/order", nil))
			})
		})
	}
}
