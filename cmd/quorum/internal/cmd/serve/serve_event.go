package serve

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"sync"
	"time"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
)

// Event is a line of the output. Removing or redefining a field needs a new version in serveGreeting.
type Event struct {
	ID      int64   `json:"id,omitzero"`
	Event   string  `json:"event"`
	Version int     `json:"version,omitzero"`
	Token   int64   `json:"token,omitzero"`
	Slot    int     `json:"slot,omitzero"`
	Until   seconds `json:"until,omitzero"`
	Code    int     `json:"code,omitzero"`
	Error   string  `json:"error,omitzero"`
}

var serveGreeting = Event{Event: "hello", Version: 1}

func (e Event) line() []byte {
	text, _ := json.Marshal(e, jsontext.AllowInvalidUTF8(true)) // all numbers are finite
	return append(text, '\n')
}

// maxUnread limits the bytes of events that wait for the client.
const maxUnread = 16 << 20

// eventWriter queues events, so that a client that stops reading cannot block its own releases, or the exit. If the
// output fails or maxUnread is reached, it discards all further events. That is safe, because the client trusts
// only the expiries that it has read, and it then sees a child that does not respond.
type eventWriter struct {
	mu      sync.Mutex
	unread  []byte
	full    bool
	pending chan struct{}
	done    chan struct{}
}

func newEventWriter(out io.Writer) *eventWriter {
	w := &eventWriter{pending: make(chan struct{}, 1), done: make(chan struct{})}
	go func() { // ends after close, unless the output blocks until the process exits
		defer close(w.done)
		for range w.pending {
			w.mu.Lock()
			lines := w.unread
			w.unread = nil
			w.mu.Unlock()
			if _, err := out.Write(lines); err != nil {
				return
			}
		}
	}()
	return w
}

// send queues an event with the exit code and the text of err, which may be nil.
func (w *eventWriter) send(e Event, err error) {
	e.Code, e.Error = exit.Code(err), layout.ErrorText(err)
	if next := session.Advice(err); next != "" && (e.Code == exit.Outage || e.Code == exit.Mismatch) { // other advice concerns quorum run
		e.Error += "; " + next
	}
	line := e.line()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.full {
		return
	}
	w.unread = append(w.unread, line...)
	w.full = len(w.unread) > maxUnread
	select {
	case w.pending <- struct{}{}:
	default:
	}
}

// Shutdown waits up to FlushLimit for the queued events to be written. No call of send may follow.
func (w *eventWriter) close() {
	close(w.pending)
	select {
	case <-w.done:
	case <-time.After(layout.FlushLimit):
	}
}
