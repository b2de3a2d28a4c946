package admin

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// listedKey returns the status of a key in stores a to c. votes has one character per store: x for
// a vote with the label, ? for no response, and - for no vote.
func listedKey(key, label, votes string) *quorum.Status {
	status := &quorum.Status{Key: key}
	for i, vote := range votes {
		store := quorum.StoreStatus{Name: string(rune('a' + i))}
		switch vote {
		case 'x':
			store.State.Holders = []quorum.Holder{{Owner: key, Label: label}}
		case '?':
			store.Err = errors.New("unreachable")
		}
		status.Stores = append(status.Stores, store)
	}
	return status
}

func TestHoldersAreMatchedWithTheMarkersOfTheirProcess(t *testing.T) {
	first, second := display.Process(), "other pid 1 started 2020-01-01T00:00:00Z"
	list := &quorum.Listing{Names: []*quorum.Status{
		listedKey(core.MarkerPrefix+"1", display.Label(core.MarkerMoved, first), "xxx"),
		listedKey(core.MarkerPrefix+"2", display.Label(core.MarkerMoving, second), "x--"),
		listedKey(core.MarkerPrefix+"3", display.Label(core.MarkerMoved, second), "xxx"),
		listedKey("plain", display.Label("", first), "xx-"),
		listedKey("labeled", display.Label("report (daily)", first), "xxx"),
		listedKey("slow", display.Label("", second), "xxx"),
		listedKey("similar host", display.Label("", "an"+second), "xxx"),
		listedKey("partly hidden", "python", "x?-"),
		listedKey("leftover", "python", "x--"),
	}}
	var got []string
	for _, h := range holdersIn(list, func(has func(string) bool) bool {
		return len(slices.DeleteFunc([]string{"a", "b", "c"}, has)) <= 1
	}) {
		got = append(got, h.key+"="+h.text)
	}
	if want := []string{"plain=moved", "labeled=moved", "slow=moving", "similar host=", "partly hidden="}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlyConsecutiveCompleteListingsCount(t *testing.T) {
	var h holderHistory
	h.add([]lockHolder{{key: "1", process: "service"}, {key: "2", process: "late"}, {key: "3", process: "ended"}}, nil)
	latest := []lockHolder{{key: "4", process: "service"}, {key: "2", process: "late", marker: marker{text: core.MarkerMoving}}, {key: "3", process: "started"}}
	h.add(latest, nil)
	if got := h.unmarked(2); !slices.Equal(got, latest[:1]) {
		t.Errorf("unmarked holders: got %v, want only the service", got)
	}
	if got := h.moving(); !slices.Equal(got, latest[1:2]) {
		t.Errorf("moving holders: got %v, want only the late one", got)
	}
	h.add(nil, errors.New("incomplete"))
	if h.add(latest, nil); len(h.listings) != 1 {
		t.Errorf("%d listings count after an incomplete one, want 1", len(h.listings))
	}
}

func TestOnlyARefreshedMarkerShowsThatAHolderHasFollowed(t *testing.T) {
	for second, want := range map[marker]bool{
		{core.MarkerMoved, 9 * time.Second}:  true,
		{core.MarkerMoved, 7 * time.Second}:  false,
		{core.MarkerMoving, 9 * time.Second}: false,
		{}:                                   false,
	} {
		var h holderHistory
		h.add([]lockHolder{{marker: marker{core.MarkerMoved, 10 * time.Second}}}, nil)
		if h.add([]lockHolder{{marker: second}}, nil); h.settled() != want {
			t.Errorf("marker %v: settled = %v, want %v", second, !want, want)
		}
	}
}
