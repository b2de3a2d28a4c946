package mw_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/mw"
	"github.com/quorumlock/quorum/stores/memstore"
)

// At most one message per order is handled at a time.
func ExampleMessage() {
	type Order struct{ ID string }
	locks, err := quorum.New(memstore.New("memory"))
	if err != nil {
		panic(err)
	}
	defer locks.Close(context.Background())

	// Unlike mw.Requeue, mw.Wait does not use up a broker's delivery limit while the key is held.
	handle := mw.Message(locks, func(o Order) (string, error) { return "order:" + o.ID, nil }, mw.Wait)(
		func(ctx context.Context, o Order) error {
			fmt.Println("charging order", o.ID, "with a fencing token:", mw.Lease(ctx).Token() > 0) // use the fencing token for writes
			return nil
		})

	switch err := handle(context.Background(), Order{ID: "7"}); {
	case err == nil:
		fmt.Println("acknowledge")
	case errors.Is(err, mw.ErrBusy):
		fmt.Println("requeue: another handler is processing this order")
	case errors.Is(err, quorum.ErrNoQuorum):
		fmt.Println("requeue: quorum unavailable, message not handled")
	default:
		fmt.Println("the handler failed or lost its lock:", err)
	}
	// Output:
	// charging order 7 with a fencing token: true
	// acknowledge
}

// At most one request per page is served at a time.
func ExampleHTTP() {
	locks, err := quorum.New(memstore.New("memory"))
	if err != nil {
		panic(err)
	}
	defer locks.Close(context.Background())

	handler := mw.HTTP(locks, func(r *http.Request) (string, error) { return "page:" + r.URL.Path, nil },
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintln(w, "exclusive access to", r.URL.Path, "under", mw.Lease(r.Context()).Key())
		}),
		mw.RetryAfter(2*time.Second)) // for requests rejected with 423 Locked

	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequest("POST", "/report", nil))
	fmt.Print(response.Code, " ", response.Body)
	// Output: 200 exclusive access to /report under page:/report
}
