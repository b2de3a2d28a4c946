package modelstore_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// fakeServer is a server with one value. Its version counts the writes.
type fakeServer struct {
	modelstore.ValueSnapshot[int]
	reads, writes, cleaned int
	beforeWrite            func()
	err                    error
}

func (f *fakeServer) ReadText(context.Context, string) (*modelstore.ValueSnapshot[int], error) {
	f.reads++
	found := f.ValueSnapshot
	return &found, f.err
}

func (f *fakeServer) WriteText(_ context.Context, _ string, before *modelstore.ValueSnapshot[int], text string, end int64) (*modelstore.ValueSnapshot[int], error) {
	f.writes++
	if f.beforeWrite != nil {
		f.beforeWrite()
	}
	if before.Version != f.Version {
		return nil, f.err
	}
	f.ValueSnapshot.Text, f.End = text, end
	f.Version++
	found := f.ValueSnapshot
	return &found, f.err
}

func (f *fakeServer) CleanTexts() { f.cleaned++ }

const valueStep = 5_000_000

func newFakeServer(text string) *fakeServer {
	f := &fakeServer{}
	f.ValueSnapshot.Text, f.End = text, valueStep+100
	f.Record = model.Record{Standing: model.Voting, Step: valueStep, Serving: 1, Serves: [2]uint64{7}}
	return f
}

func timeOfStep(step int64) model.Time { return model.Time(step * core.StepPeriod.Microseconds()) }

func TestSwapReadsOnlyWhenNecessary(t *testing.T) {
	for name, tc := range map[string]struct {
		text, old, put string
		change         func(*fakeServer) // after the first swap, which reads
		want           string
		incomplete     bool
		reads, writes  int // of the second swap
	}{
		"read":                                {text: "a", want: "a", reads: 1},
		"written in one round trip":           {text: "a", old: "a", put: "b", want: "b", writes: 1},
		"different value":                     {text: "a", old: "x", put: "b", want: "a", reads: 1},
		"changed since it was read":           {text: "a", old: "a", put: "b", change: func(f *fakeServer) { f.ValueSnapshot.Text = "c"; f.Version++ }, want: "c", reads: 1, writes: 1},
		"only the record changed":             {text: "a", old: "a", put: "b", change: func(f *fakeServer) { f.Version++ }, want: "b", reads: 1, writes: 2},
		"expired value":                       {text: "a", put: "b", change: func(f *fakeServer) { f.Record.Step += 101; f.Version++ }, want: "b", reads: 1, writes: 1},
		"value about to expire":               {text: "a", put: "b", change: func(f *fakeServer) { f.Record.Step += 100 }, want: "a", reads: 1},
		"quarantined store":                   {text: "a", change: func(f *fakeServer) { f.Record.Standing = model.Quarantined }, want: "a", incomplete: true, reads: 1},
		"store that may have lost values":     {text: "a", change: func(f *fakeServer) { f.Record.Base = 9 }, want: "a", incomplete: true, reads: 1},
		"store that has recovered its values": {text: "a", change: func(f *fakeServer) { f.Record.Base, f.Complete = 9, 9 }, want: "a", reads: 1},
	} {
		t.Run(name, func(t *testing.T) {
			f, values := newFakeServer(tc.text), modelstore.ValueCache[int]{}
			r := &quorum.Request{Key: "k", Set: 7, Keep: time.Hour}
			if _, _, err := values.Swap(t.Context(), f, r, "", "", timeOfStep(valueStep)); err != nil {
				t.Fatal(err)
			}
			f.reads = 0
			if tc.change != nil {
				tc.change(f)
			}
			now, complete, err := values.Swap(t.Context(), f, r, tc.old, tc.put, timeOfStep(valueStep))
			if now != tc.want || complete == tc.incomplete || err != nil || f.reads != tc.reads || f.writes != tc.writes {
				t.Errorf("Swap = %q, %v, %v with %d reads and %d writes", now, complete, err, f.reads, f.writes)
			}
		})
	}
}

func TestSwapRejectsADifferentConfiguration(t *testing.T) {
	f, values := newFakeServer("a"), modelstore.ValueCache[int]{}
	for _, put := range []string{"", "b"} {
		_, _, err := values.Swap(t.Context(), f, &quorum.Request{Key: "k", Set: 8}, "a", put, 0)
		if quorum.OutcomeOf(err) != quorum.OutcomeMismatch || f.writes > 0 {
			t.Errorf("Swap = %v after %d writes, want a mismatch and no write", err, f.writes)
		}
	}
}

// A value that was written while the store's step was far behind survives when the step catches up.
func TestValueOutlivesALaggingHighWaterMark(t *testing.T) {
	for _, wall := range []int64{0, valueStep, valueStep + 50_000} {
		f, values := newFakeServer(""), modelstore.ValueCache[int]{}
		r := &quorum.Request{Key: "k", Set: 7, Keep: time.Hour}
		if _, _, err := values.Swap(t.Context(), f, r, "", "b", timeOfStep(wall)+1); err != nil {
			t.Fatal(err)
		}
		if written := max(wall, valueStep); f.End != written+13 {
			t.Errorf("with the clock at step %d, a one-hour value expires after step %d", wall, f.End)
		}
	}
}

func TestWritesTriggerCleanup(t *testing.T) {
	f, values := newFakeServer(""), modelstore.ValueCache[int]{}
	r, old := &quorum.Request{Key: "k", Set: 7, Keep: time.Hour}, ""
	for range 5000 {
		put := old + "x"
		if len(put) > 9 {
			put = "y"
		}
		if _, _, err := values.Swap(t.Context(), f, r, old, put, 0); err != nil {
			t.Fatal(err)
		}
		old = put
	}
	if f.cleaned == 0 || f.cleaned > 1000 {
		t.Errorf("5000 writes started %d cleanups", f.cleaned)
	}
	f.err = errors.New("down")
	if _, _, err := values.Swap(t.Context(), f, r, old, "z", 0); !errors.Is(err, f.err) {
		t.Errorf("Swap on a failed server = %v, want the server's error", err)
	}
}
