package modelstore_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

const maxTTL = time.Minute

// memoryBackend is an in-memory backend that records the context and keys of its calls.
type memoryBackend struct {
	record model.Record
	names  map[string]*model.KeyState
	now    model.Time
	err    error
	ctx    context.Context
	keys   []string
}

func (v *memoryBackend) Update(ctx context.Context, key string, f func(*model.Record, *model.KeyState, model.Time)) error {
	v.ctx, v.keys = ctx, append(v.keys, key)
	if v.err != nil {
		return v.err
	}
	name := v.names[key]
	if name == nil && key != "" {
		name = &model.KeyState{}
		v.names[key] = name
	}
	f(&v.record, name, v.now)
	return nil
}

func (v *memoryBackend) View(ctx context.Context, key string, f func(*model.Record, *model.KeyState, model.Time)) error {
	v.ctx = ctx
	if v.err != nil {
		return v.err
	}
	record, name := v.record, model.KeyState{}
	if n := v.names[key]; n != nil {
		name = n.Clone()
	}
	f(&record, &name, v.now)
	return nil
}

func newStore(limits quorum.Limits) (*modelstore.Store, *memoryBackend) {
	now := model.Time(1_800_000_000_000_000)
	v := &memoryBackend{record: model.NewRecord("a", "run", now), names: map[string]*model.KeyState{}, now: now}
	return modelstore.New("a", limits, "server 1", v), v
}

func request(id byte, mods ...func(*quorum.Request)) quorum.Request {
	r := quorum.Request{
		Key: "k", Owner: quorum.Owner{ID: quorum.OwnerID{id}, Attempt: 1},
		TTL: 10 * time.Second, MaxTTL: maxTTL, Limit: time.Second, Set: 1, Label: fmt.Sprint("owner ", id),
	}
	for _, m := range mods {
		m(&r)
	}
	return r
}

func TestGrantsAndRejectionsKeepAllFields(t *testing.T) {
	s, v := newStore(quorum.Limits{})
	g, err := s.Acquire(t.Context(), request(1, func(r *quorum.Request) { r.Mode, r.Floor = quorum.ModeShared, 6_000_000<<26+70 }))
	want := quorum.Grant{Token: 6_000_000<<26 + 70, TTL: 10 * time.Second, Mode: quorum.ModeShared, Readers: 1, Server: "server 1"}
	if err != nil || !reflect.DeepEqual(g, want) {
		t.Fatalf("Acquire = %+v, %v; want %+v", g, err, want)
	}
	v.now = v.now.Add(4 * time.Second)
	_, err = s.Acquire(t.Context(), request(2))
	var refused *quorum.RefusedError
	if !errors.As(err, &refused) || !errors.Is(err, quorum.ErrHeld) {
		t.Fatalf("Acquire while a reader holds the lock = %v, want ErrHeld", err)
	}
	wantRefused := quorum.RefusedError{
		Outcome: quorum.OutcomeContended, Label: "owner 1", Left: 6 * time.Second,
		Counter: g.Token, Readers: 1, Clean: true, Server: "server 1",
	}
	if !reflect.DeepEqual(*refused, wantRefused) {
		t.Errorf("rejection = %+v, want %+v", *refused, wantRefused)
	}
	if err := s.Release(t.Context(), request(1)); err != nil {
		t.Errorf("Release = %v", err)
	}
	if err := s.Release(t.Context(), request(1)); !errors.Is(err, quorum.ErrNotHeld) {
		t.Errorf("the second Release = %v, want ErrNotHeld", err)
	}
	if g, err := s.Acquire(t.Context(), request(2)); err != nil || g.Previous != quorum.PreviousReleased {
		t.Errorf("Acquire after the release = %+v, %v; want previous released", g, err)
	}
}

func TestExtendReportsForcedTakeover(t *testing.T) {
	s, _ := newStore(quorum.Limits{})
	if _, err := s.Acquire(t.Context(), request(1)); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Acquire(t.Context(), request(2, func(r *quorum.Request) { r.Kind = quorum.KindForce })); err != nil {
		t.Fatal(err)
	}
	_, err := s.Extend(t.Context(), request(1))
	if refused, ok := errors.AsType[*quorum.RefusedError](err); !ok || !refused.Forced || refused.Label != "owner 2" {
		t.Errorf("Extend = %+v, want forced by owner 2", err)
	}
}

func TestRejectionMayLeaveVoteIfClientRetries(t *testing.T) {
	s, _ := newStore(quorum.Limits{Doubles: true})
	if _, err := s.Acquire(t.Context(), request(1)); err != nil {
		t.Fatal(err)
	}
	_, err := s.Acquire(t.Context(), request(2))
	if refused, ok := errors.AsType[*quorum.RefusedError](err); !ok || refused.Clean {
		t.Errorf("Acquire = %+v, want a rejection that is not clean, because a duplicate may still arrive", err)
	}
}

func TestInvalidRequestsAreNotSent(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*quorum.Request)
		want   error
	}{
		"no key":         {func(r *quorum.Request) { r.Key = "" }, quorum.ErrInvalidKey},
		"long key":       {func(r *quorum.Request) { r.Key = strings.Repeat("k", 513) }, quorum.ErrInvalidKey},
		"key with NUL":   {func(r *quorum.Request) { r.Key = "a\x00b" }, quorum.ErrInvalidKey},
		"key not UTF-8":  {func(r *quorum.Request) { r.Key = "a\xff" }, quorum.ErrInvalidKey},
		"TTL 0":          {func(r *quorum.Request) { r.TTL = 0 }, quorum.ErrInvalidTTL},
		"TTL too short":  {func(r *quorum.Request) { r.TTL = time.Millisecond - 1 }, quorum.ErrInvalidTTL},
		"TTL too long":   {func(r *quorum.Request) { r.TTL = maxTTL + 1 }, quorum.ErrInvalidTTL},
		"long label":     {func(r *quorum.Request) { r.Label = strings.Repeat("l", 257) }, quorum.ErrInvalidOption},
		"floor too high": {func(r *quorum.Request) { r.Floor = 1 << 52 }, quorum.ErrInvalidOption},
	} {
		t.Run(name, func(t *testing.T) {
			s, v := newStore(quorum.Limits{MinTTL: time.Millisecond})
			_, err := s.Acquire(t.Context(), request(1, tc.change))
			if !errors.Is(err, tc.want) || quorum.OutcomeOf(err) != quorum.OutcomeUndelivered {
				t.Fatalf("Acquire = %v (%v), want %v, undelivered", err, quorum.OutcomeOf(err), tc.want)
			}
			if n := v.names["k"]; n != nil && len(n.Votes) > 0 {
				t.Errorf("the request left the votes %+v", n.Votes)
			}
		})
	}
	s, _ := newStore(quorum.Limits{MinTTL: time.Millisecond})
	longest := request(1, func(r *quorum.Request) {
		r.Key, r.TTL, r.Label = strings.Repeat("é", 256), time.Millisecond, strings.Repeat("l", 256)
	})
	if _, err := s.Acquire(t.Context(), longest); err != nil {
		t.Errorf("Acquire at the limits = %v", err)
	}
}

func TestAnotherMembersRecordIsAMismatch(t *testing.T) {
	_, v := newStore(quorum.Limits{})
	b := modelstore.New("b", quorum.Limits{}, "server 1", v)
	_, err := b.Acquire(t.Context(), request(1))
	if want := `mismatch: the store was initialized with the name "a" but opened as "b"`; !errors.Is(err, quorum.ErrMismatch) || err.Error() != want {
		t.Errorf("Acquire = %v, want %s", err, want)
	}
	// After the record was lost, the next request creates one with its own store name.
	v.record = model.Record{}
	if _, err := b.ReadStep(t.Context(), request(1)); err != nil || v.record.Member != "b" {
		t.Errorf("ReadStep = %v, and the record names store %q; want b", err, v.record.Member)
	}
}

func TestBackendErrorsHaveUnknownOutcome(t *testing.T) {
	s, v := newStore(quorum.Limits{})
	v.err = errors.New("disk full")
	_, acquire := s.Acquire(t.Context(), request(1))
	_, extend := s.Extend(t.Context(), request(1))
	_, step := s.ReadStep(t.Context(), request(1))
	_, inspect := s.Inspect(t.Context(), request(1))
	for verb, err := range map[string]error{
		"Acquire": acquire, "Extend": extend, "ReadStep": step, "Inspect": inspect,
		"Release": s.Release(t.Context(), request(1)),
		"Raise":   s.Raise(t.Context(), request(1), quorum.Raise{}),
	} {
		if !errors.Is(err, v.err) || quorum.OutcomeOf(err) != quorum.OutcomeUnknown {
			t.Errorf("%s = %v (%v), want %v, unknown", verb, err, quorum.OutcomeOf(err), v.err)
		}
	}
}

func TestCanceledContextSendsNoRequest(t *testing.T) {
	s, v := newStore(quorum.Limits{})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := s.Acquire(ctx, request(1))
	if !errors.Is(err, context.Canceled) || quorum.OutcomeOf(err) != quorum.OutcomeUndelivered {
		t.Errorf("Acquire = %v (%v), want canceled, undelivered", err, quorum.OutcomeOf(err))
	}
	if len(v.keys) > 0 {
		t.Errorf("the backend received requests for %q", v.keys)
	}
}

func TestTimeoutAppliesOnlyOutsideTheProcess(t *testing.T) {
	for reach, want := range map[quorum.Reach]bool{quorum.ReachProcess: false, quorum.ReachHost: true} {
		s, v := newStore(quorum.Limits{Reach: reach})
		if _, err := s.Acquire(t.Context(), request(1)); err != nil {
			t.Fatal(err)
		}
		if _, bounded := v.ctx.Deadline(); bounded != want {
			t.Errorf("reach %v: has deadline = %v, want %v", reach, bounded, want)
		}
	}
}

func TestInspect(t *testing.T) {
	s, v := newStore(quorum.Limits{Queues: true})
	r := request(1)
	g, err := s.Acquire(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	taken := v.now
	v.now = v.now.Add(4 * time.Second)
	got, err := s.Inspect(t.Context(), request(9))
	want := quorum.State{Counter: g.Token, Server: "server 1", Holders: []quorum.Holder{{
		Owner: r.Owner.Digest(), Label: "owner 1", Token: g.Token,
		Since: time.UnixMicro(int64(taken)), Left: 6 * time.Second,
	}}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("Inspect = %+v, %v; want %+v", got, err, want)
	}
	waiter := func(r *quorum.Request) {
		r.Wait, r.Ticket, r.Keep, r.Claim = quorum.WaitQueue, 7, time.Minute, time.Second
	}
	if _, err := s.Acquire(t.Context(), request(2, waiter)); !errors.Is(err, quorum.ErrHeld) {
		t.Fatal(err)
	}
	if got, err = s.Inspect(t.Context(), request(9)); got.Waiting != 1 || !got.WaitingSince.Equal(time.UnixMicro(7)) {
		t.Errorf("Inspect with a waiter = %+v, %v", got, err)
	}
	if _, err := s.Acquire(t.Context(), request(3, func(r *quorum.Request) { r.Kind = quorum.KindForce })); err != nil {
		t.Fatal(err)
	}
	if got, err = s.Inspect(t.Context(), request(9)); got.Forced[r.Owner.Digest()] != "owner 3" {
		t.Errorf("Inspect after force = %+v, %v", got, err)
	}
	v.now = v.now.Add(10 * time.Second)
	if got, err := s.Inspect(t.Context(), request(9)); err != nil || len(got.Holders) > 0 {
		t.Errorf("Inspect after the vote expired = %+v, %v", got, err)
	}
	if n := v.names["k"]; len(n.Votes) != 1 {
		t.Errorf("Inspect changed the lock to %+v", n)
	}
	if _, err := s.Inspect(t.Context(), request(9, func(r *quorum.Request) { r.Set = 2 })); !errors.Is(err, quorum.ErrMismatch) {
		t.Errorf("Inspect with a different configuration = %v, want ErrMismatch", err)
	}
	v.record.Restart("run2")
	if got, err := s.Inspect(t.Context(), request(9)); err != nil || !got.Quarantine {
		t.Errorf("Inspect after a restart = %+v, %v; want in quarantine", got, err)
	}
}

func TestHighWater(t *testing.T) {
	s, v := newStore(quorum.Limits{})
	v.record.Restart("run2")
	r := request(1)
	step, err := s.ReadStep(t.Context(), r)
	want := quorum.Step{Step: 6_000_000, Quarantine: v.record.Quarantine(), Left: maxTTL, Server: "server 1", Clock: 6_000_000 << 26}
	if err != nil || step != want || want.Quarantine == "" {
		t.Fatalf("ReadStep = %+v, %v; want %+v", step, err, want)
	}
	o := quorum.Raise{Quarantine: step.Quarantine, Step: 6_000_100}
	var refused *quorum.RefusedError
	if err := s.Raise(t.Context(), r, o); !errors.As(err, &refused) || refused.Outcome != quorum.OutcomeQuarantined || refused.Left != maxTTL {
		t.Errorf("Raise during the quarantine = %v", err)
	}
	v.now = v.now.Add(maxTTL)
	if step, err := s.ReadStep(t.Context(), r); err != nil || !step.Over || step.Left != 0 {
		t.Errorf("ReadStep after the quarantine = %+v, %v; want over", step, err)
	}
	if err := s.Raise(t.Context(), r, o); err != nil {
		t.Errorf("Raise = %v", err)
	}
	if v.record.Base != 6_000_101<<26 {
		t.Errorf("base %d, want %d", v.record.Base, int64(6_000_101)<<26)
	}
	for _, key := range v.keys {
		if key != "" {
			t.Errorf("a request for the record used the key %q", key)
		}
	}
}
