package serve

import (
	"io"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

func TestServeBoundsUnreadEvents(t *testing.T) {
	output, input := io.Pipe()
	w, text := newEventWriter(input), strings.Repeat("x", 1<<20)
	for range 3 * maxUnread / len(text) {
		w.send(Event{}, exit.Usagef("%s", text))
	}
	if w.mu.Lock(); len(w.unread) > maxUnread+2*len(text) {
		t.Errorf("%d bytes are queued", len(w.unread))
	}
	w.mu.Unlock()
	_ = output.Close()
	w.close()
}
