package display

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

func TestResponsesAreGroupedWithRejectionsFirst(t *testing.T) {
	down := errors.New("down")
	held := func(store string, left time.Duration) Response {
		return Response{Store: store, Outcome: core.Contended, Err: fmt.Errorf("held for %v", left), Rejected: true, Left: left}
	}
	responses := []Response{
		{Store: "a", Outcome: core.Granted}, {Store: "b", Outcome: core.Unknown, Err: down}, held("c", time.Second), held("d", 2*time.Second),
	}
	for room, want := range map[int]string{MaxError: "c, d: held for 2s; b: down; a granted", 30: "c, d: held for 2s; and 2 more"} {
		if got := Responses(responses, room); got != want {
			t.Errorf("Responses in %d bytes = %q, want %q", room, got, want)
		}
	}
}

func TestTruncateKeepsValidUTF8(t *testing.T) {
	if got := Truncate("ééé", 5); got != "é.." {
		t.Errorf("Truncate = %q", got)
	}
}
