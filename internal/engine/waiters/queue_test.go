package waiters_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/core"
	"github.com/quorumlock/quorum/internal/engine/waiters"
)

// waiter records its admission and counts notifications.
type waiter struct {
	name              string
	shared, impatient bool
	ttl               time.Duration
	admitted          bool
	admissions        int
	changes           int
	onNotify          func()
}

func (w *waiter) Key() string            { return "k" }
func (w *waiter) Digest() string         { return w.name }
func (w *waiter) Shared() bool           { return w.shared }
func (w *waiter) FailOnOutage() bool     { return w.impatient }
func (w *waiter) Timing() waiters.Timing { return waiters.Timing{TTL: w.ttl} }
func (w *waiter) Admit(time.Duration)    { w.admitted = true; w.admissions++ }
func (w *waiter) EndOutage()             {}
func (w *waiter) Notify(_ int, k core.Wake) {
	if k.Kind == core.WakeChanged {
		w.changes++
	}
	if w.onNotify != nil {
		w.onNotify()
	}
}

// A script is a sequence of steps: NAME+ joins the queue, NAME- leaves without the lock, NAME!
// leaves with it, NAME? is rejected because the lock is held, and NAME~ fails in an outage. The
// prefix r marks readers, i marks FailOnOutage waiters, and s marks a different pace. want lists
// the waiters that are admitted after the last step.
func TestQueueAdmissionOrder(t *testing.T) {
	for _, row := range []struct{ script, want string }{
		{"a+", "a"},
		{"a+ b+ c+", "a"},
		{"a+ b+ c+ a-", "b"},
		{"a+ b+ c+ b-", "a"},
		{"a+ b+ a!", "b"},
		{"ra+ rb+ rc+", "ra rb rc"},      // readers proceed concurrently
		{"ra+ ra? rb+", "ra"},            // until one is rejected
		{"ra+ ra? rb+ rc+ ra!", "rb rc"}, // and again when one has won
		{"a+ a? rb+ rc+ d+ re+ a-", "rb"},
		{"ra+ ra? rb+ c+ rd+ ra!", "rb"}, // no reader overtakes a writer
		{"a+ a~ ib+", "a ib"},            // it makes its own attempt in order to fail immediately
		{"a+ a? ib+", "a"},
		{"a+ sb+ c+ sd+", "a sb"}, // each pace has a queue
		{"a+ sb+ c+ sd+ a- sb!", "c sd"},
	} {
		r, all, asking := waiters.New(nil), map[string]*waiter{}, map[string]bool{}
		var order []string
		for _, step := range strings.Fields(row.script) {
			name, do := step[:len(step)-1], step[len(step)-1]
			w := all[name]
			if w == nil {
				w = &waiter{name: name, shared: name[0] == 'r', impatient: name[0] == 'i', ttl: time.Duration(strings.Count(name, "s"))}
				all[name] = w
				order = append(order, name)
			}
			switch do {
			case '+':
				asking[name] = r.Enqueue(w)
			case '-', '!':
				r.Dequeue(w, do == '!')
				delete(asking, name)
				w.admitted = false
			case '?':
				r.RecordFailure(w, core.FailureHeld, waiters.Holder{})
			case '~':
				r.RecordFailure(w, core.FailureNoQuorum, waiters.Holder{})
			}
		}
		var got []string
		for _, name := range order {
			if asking[name] || all[name].admitted {
				got = append(got, name)
			}
		}
		if strings.Join(got, " ") != row.want {
			t.Errorf("%s: %v may query the stores, want %s", row.script, got, row.want)
		}
	}
}
