package storetest

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// buggyModel injects a bug into the model. Its functions run before the model handles a request, and may
// modify the request or the stored state.
type buggyModel struct {
	*modelstore.Store
	at      *reference
	acquire func(at *reference, r *quorum.Request)
	extend  func(at *reference, r *quorum.Request) error
	raise   func(at *reference, o *quorum.Raise)
	raised  func(at *reference)
	refused func(r quorum.Request, e *quorum.RefusedError) // runs after Acquire and Extend
	inspect func(s *quorum.State)
	serve   func(at *reference, from, to *[]quorum.Fingerprint)
	restart func(at *reference) // replaces the correct restart
}

func (w *buggyModel) Acquire(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if w.acquire != nil {
		w.acquire(w.at, &r)
	}
	g, err := w.Store.Acquire(ctx, r)
	return g, w.alter(r, err)
}

func (w *buggyModel) alter(r quorum.Request, err error) error {
	if e := (*quorum.RefusedError)(nil); w.refused != nil && errors.As(err, &e) {
		w.refused(r, e)
	}
	return err
}

func (w *buggyModel) Extend(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if w.extend != nil {
		if err := w.extend(w.at, &r); err != nil {
			return quorum.Grant{}, err
		}
	}
	g, err := w.Store.Extend(ctx, r)
	return g, w.alter(r, err)
}

func (w *buggyModel) Raise(ctx context.Context, r quorum.Request, o quorum.Raise) error {
	if w.raise != nil {
		w.raise(w.at, &o)
	}
	err := w.Store.Raise(ctx, r, o)
	if w.raised != nil {
		w.raised(w.at)
	}
	return err
}

func (w *buggyModel) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	if w.serve != nil {
		w.serve(w.at, &from, &to)
	}
	return w.Store.Serve(ctx, r, from, to)
}

func (w *buggyModel) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	s, err := w.Store.Inspect(ctx, r)
	if w.inspect != nil {
		w.inspect(&s)
	}
	return s, err
}

// restart deletes all data.
func (r *reference) restart() {
	life := "run at " + strconv.FormatInt(int64(r.now), 10)
	r.rec = model.Record{}
	r.rec.Restart(life)
	r.names = map[string]*model.KeyState{}
}

// buggyFactory returns a factory of models with an injected bug, each with a separate clock.
func buggyFactory(spoil func(w *buggyModel)) Factory {
	var newest *buggyModel
	return Factory{
		New: func(*testing.T) quorum.Store {
			at, s := newReference(time.Unix(1_800_000_000, 0))
			newest = &buggyModel{Store: s.(*modelstore.Store), at: at, restart: (*reference).restart}
			spoil(newest)
			return newest
		},
		Second:  func(_ *testing.T, first quorum.Store) quorum.Store { return first },
		Advance: func(d time.Duration) { newest.at.advance(d) },
		Restart: func(*testing.T, quorum.Store) { newest.restart(newest.at) },
	}
}

// The model, with which every store is compared, must pass the suite.
func TestModelPassesSuite(t *testing.T) {
	Run(t, buggyFactory(func(*buggyModel) {}))
}

// modelBugs lists bugs that involve shared locks or quarantines, and the check that must detect each.
var modelBugs = []struct {
	name, check string
	spoil       func(w *buggyModel)
}{
	{"readers do not exclude a writer", "shared/readers exclude a writer", func(w *buggyModel) {
		w.acquire = func(_ *reference, r *quorum.Request) {
			if r.Mode == quorum.ModeExclusive && r.Kind == quorum.KindNew {
				r.Kind = quorum.KindForce
			}
		}
	}},
	{"a reader reuses the previous writer's token", "shared/reader's token exceeds the previous writer's", func(w *buggyModel) {
		w.acquire = func(at *reference, r *quorum.Request) {
			if n := at.names[r.Key]; n != nil {
				n.Writer = false
			}
		}
	}},
	{"readers share one expiry", "shared/readers expire independently", func(w *buggyModel) {
		w.acquire = func(at *reference, r *quorum.Request) {
			if n := at.names[r.Key]; n != nil && r.Mode == quorum.ModeShared {
				for i := range n.Votes {
					n.Votes[i].Until = at.now.Add(r.TTL)
				}
			}
		}
	}},
	{"a promotion displaces readers", "convert/rejects a promotion while another reader holds the key", func(w *buggyModel) {
		w.acquire = func(_ *reference, r *quorum.Request) {
			if r.Kind == quorum.KindConvert && r.Mode == quorum.ModeExclusive {
				r.Kind = quorum.KindForce
			}
		}
	}},
	{"a demotion increments the token", "convert/demotion keeps the token if the floor is lower", func(w *buggyModel) {
		w.acquire = func(at *reference, r *quorum.Request) {
			if r.Kind == quorum.KindConvert && r.Mode == quorum.ModeShared {
				r.Floor = at.names[r.Key].Counter + 1
			}
		}
	}},
	{"a takeover is not reported", "force/removed owner learns who took over", func(w *buggyModel) {
		w.extend = func(at *reference, r *quorum.Request) error {
			at.names[r.Key].Forced = nil
			return nil
		}
	}},
	{"quarantine is ignored", "quarantine/rejects all new votes", func(w *buggyModel) {
		w.acquire = func(at *reference, _ *quorum.Request) { at.rec.Standing = model.Voting }
	}},
	{"quarantine rejects extend", "quarantine/allows extend", func(w *buggyModel) {
		w.extend = func(at *reference, _ *quorum.Request) error {
			if at.rec.Standing == model.Quarantined {
				return &quorum.RefusedError{Outcome: quorum.OutcomeQuarantined}
			}
			return nil
		}
	}},
	{"any raise ends the quarantine", "quarantine/cannot end early", func(w *buggyModel) {
		w.raise = func(at *reference, o *quorum.Raise) {
			if o.Step > 0 {
				at.rec.End = at.now
				o.Quarantine = at.rec.Quarantine()
			}
		}
	}},
	{"an outdated raise is applied", "recovery/raise for an earlier quarantine is rejected", func(w *buggyModel) {
		w.raise = func(at *reference, o *quorum.Raise) { o.Quarantine = at.rec.Quarantine() }
	}},
	{"a raise affects only unused keys", "recovery/tokens exceed the raised high-water mark", func(w *buggyModel) {
		w.raised = func(at *reference) { at.rec.Base = 0 }
	}},
	{"a restart is not detected", "recovery/restarted store does not vote", func(w *buggyModel) {
		w.restart = func(at *reference) {
			rec := at.rec
			at.restart()
			at.rec = rec
		}
	}},
	{"a second restart is not detected", "recovery/each restart starts a new quarantine", func(w *buggyModel) {
		w.restart = func(at *reference) {
			if at.rec.Standing != model.Quarantined {
				at.restart()
			}
		}
	}},
	{"a vote outlives MaxTTL", "request/TTL above MaxTTL is rejected", func(w *buggyModel) {
		w.acquire = func(_ *reference, r *quorum.Request) { r.MaxTTL = 24 * time.Hour }
	}},
	{"inspect reveals the owner ID", "inspect/hides the owner ID", func(w *buggyModel) {
		var last quorum.Owner
		w.acquire = func(_ *reference, r *quorum.Request) { last = r.Owner }
		w.inspect = func(s *quorum.State) {
			for i := range s.Holders {
				s.Holders[i].Owner = last.Hex()
			}
		}
	}},
	{"a change ignores the current set", "membership/a change from another set is rejected", func(w *buggyModel) {
		w.serve = func(at *reference, from, _ *[]quorum.Fingerprint) { *from = (*from)[:0:0]; at.rec.Serving = 0 }
	}},
	{"a change keeps the former set", "membership/the former set is a mismatch", func(w *buggyModel) {
		w.serve = func(_ *reference, from, to *[]quorum.Fingerprint) {
			if len(*to) == 1 {
				*to = []quorum.Fingerprint{(*from)[0], (*to)[0]}
			}
		}
	}},
	{"a change is not idempotent", "membership/a change is idempotent", func(w *buggyModel) {
		w.serve = func(at *reference, from, to *[]quorum.Fingerprint) {
			if len(*to) == int(at.rec.Serving) && uint64((*to)[0]) == at.rec.Serves[0] {
				*to = nil
			}
		}
	}},
	{"a change ends a quarantine", "membership/a quarantine survives a change", func(w *buggyModel) {
		w.serve = func(at *reference, _, _ *[]quorum.Fingerprint) { at.rec.Standing = model.Voting }
	}},
	{"a change deletes the votes", "membership/votes and tokens survive a change", func(w *buggyModel) {
		w.serve = func(at *reference, _, _ *[]quorum.Fingerprint) { clear(at.names) }
	}},
	{"extend halves the TTL", "model/random requests with expiry", func(w *buggyModel) {
		w.extend = func(at *reference, r *quorum.Request) error {
			r.TTL /= 2
			return nil
		}
	}},
	{"a turn is a vote", "queue/a turn is not a vote", func(w *buggyModel) {
		w.acquire = func(_ *reference, r *quorum.Request) {
			if r.Wait == quorum.WaitQueue {
				r.Wait = quorum.WaitTake
			}
		}
	}},
	{"a poller overtakes the queue", "queue/a non-waiting request does not overtake waiters", func(w *buggyModel) {
		w.acquire = func(at *reference, r *quorum.Request) {
			if n := at.names[r.Key]; n != nil && r.Wait == quorum.WaitNone {
				n.Queue = nil
			}
		}
	}},
	{"the store replaces tickets", "queue/an earlier ticket displaces the head", func(w *buggyModel) {
		w.acquire = func(at *reference, r *quorum.Request) {
			if r.Ticket > 0 {
				at.now++
				r.Ticket = int64(at.now)
			}
		}
	}},
	{"a waiter keeps the vote of an earlier attempt", "queue/joining releases the vote of an earlier attempt", func(w *buggyModel) {
		w.acquire = func(at *reference, r *quorum.Request) {
			if n := at.names[r.Key]; n != nil && r.Wait == quorum.WaitQueue && len(n.Votes) > 0 && n.Votes[0].Owner.ID == core.ID(r.Owner.ID) {
				r.Owner.Attempt = n.Votes[0].Owner.Attempt
			}
		}
	}},
	{"turns never expire", "queue/an unused turn passes to the next waiter", func(w *buggyModel) {
		w.acquire = func(at *reference, r *quorum.Request) {
			if n := at.names[r.Key]; n != nil {
				for i := range n.Queue {
					if e := &n.Queue[i]; e.Turn > 0 {
						e.Turn = at.now.Add(e.Claim)
					}
				}
			}
		}
	}},
	{"a reader overtakes a waiting writer", "queue/a later reader does not overtake a writer", func(w *buggyModel) {
		w.acquire = func(at *reference, r *quorum.Request) {
			if n := at.names[r.Key]; n != nil && r.Mode == quorum.ModeShared {
				n.Queue = nil
			}
		}
	}},
	{"a rejected renewal omits the counter", "model/random exclusive requests", func(w *buggyModel) {
		w.refused = func(_ quorum.Request, e *quorum.RefusedError) {
			if e.Outcome == quorum.OutcomeNotHeld {
				e.Counter = 0
			}
		}
	}},
	{"a rejected repair omits the Force", "force/removed owner learns of it after the release", func(w *buggyModel) {
		w.refused = func(r quorum.Request, e *quorum.RefusedError) { e.Forced = e.Forced && r.Kind != quorum.KindRepair }
	}},
	{"every rejection reports a Force", "model/random exclusive requests", func(w *buggyModel) {
		w.refused = func(_ quorum.Request, e *quorum.RefusedError) { e.Forced = true }
	}},
	{"one request in twenty is forced", "model/random exclusive requests", func(w *buggyModel) {
		n := 0
		w.acquire = func(_ *reference, r *quorum.Request) {
			if n++; n%20 == 0 {
				r.Kind = quorum.KindForce
			}
		}
	}},
}

func TestModelsWithInjectedBugsFail(t *testing.T) {
	for _, w := range modelBugs {
		t.Run(w.name, func(t *testing.T) {
			f := buggyFactory(w.spoil)
			f.Seed = 1 // the same requests each time
			failures, skipped := Examine(t, f, w.check)
			if len(failures) == 0 {
				t.Fatalf("the check %q missed the bug %q (skipped: %q)", w.check, w.name, skipped)
			}
			if !strings.HasPrefix(failures[0], "check_") && !strings.Contains(failures[0], "Factory.Seed") {
				t.Errorf("the check failed during setup: %s", failures[0])
			}
			t.Log(failures[0])
		})
	}
}

// TestSuiteCoversKnownLockServiceBugs lists the checks for problems that were reported for real
// lock services.
func TestSuiteCoversKnownLockServiceBugs(t *testing.T) {
	for _, f := range []struct{ name, check string }{
		{"release after expiry", "release/after expiry keeps the next holder"},
		{"extend after another holder", "extend/rejects an expired vote after another owner held the key"},
		{"retried release", "release/duplicate keeps the next holder"},
		{"similar owner IDs", "request/owner ID may be any bytes"},
		{"reader with a shorter TTL", "shared/readers expire independently"},
		{"two clients of one server", "clients/exclude each other"},
		{"checksum collision", "key/keys with equal checksums are distinct"},
		{"extend with a shorter TTL", "extend/never shortens the vote"},
		{"holder is visible", "inspect/reports the holder"},
		{"keys that look like paths", "key/special characters are literal"},
		{"keys of every length", "key/all lengths are accepted"},
		{"overlong key", "key/overlong key is rejected"},
		{"empty key", "key/empty key is rejected"},
		{"similar keys", "key/similar keys are distinct"},
		{"keys with braces", "key/special characters are literal"},
	} {
		t.Run(f.name, func(t *testing.T) {
			failures, skipped := Examine(t, buggyFactory(func(*buggyModel) {}), f.check)
			if len(failures) > 0 || skipped != "" {
				t.Errorf("%q: %q %s", f.check, failures, skipped)
			}
		})
	}
}
