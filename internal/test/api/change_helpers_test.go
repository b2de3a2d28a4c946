package api_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

var thirdStores = layout{stores: []int{6, 7, 8}}

// view returns the same stores behind separate links, so that faults can affect a single client.
func (b *bed) view() *bed {
	v := &bed{t: b.t, memory: b.memory}
	for _, s := range b.spoil {
		link := storetest.Spoil(s)
		b.t.Cleanup(link.Close)
		v.spoil = append(v.spoil, link)
	}
	return v
}

func (b *bed) inject(rule storetest.Rule, stores ...int) {
	for _, i := range stores {
		b.spoil[i].Set(rule)
	}
}

func (b *bed) hang(stores ...int) { b.inject(storetest.Always(storetest.Hang()), stores...) }

// heal makes stores work again.
func (b *bed) heal(stores ...int) {
	for _, i := range stores {
		b.spoil[i].Set()
	}
}

// change advances the change and tolerates stores that miss it.
func (r rollout) change(stage quorum.ChangeStage) {
	r.t.Helper()
	if report, err := r.attempt(stage, 5*time.Minute); report == nil || report.Stage != stage {
		r.t.Fatalf("Change to %v = %+v, %v", stage, report, err)
	}
}

// attempt runs a step of the change for at most limit.
func (r rollout) attempt(stage quorum.ChangeStage, limit time.Duration) (*quorum.ChangeReport, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), limit)
	defer cancel()
	return quorum.Change(ctx, r.lockerFor(r.old), r.lockerFor(r.new), stage)
}

func onVerb(v storetest.Verb, f storetest.Fault) storetest.Rule {
	return storetest.On(storetest.Verbs(v), f)
}

// beginUnbounded brings a change of MaxTTL on all stores to ChangeJoining, with the joint
// fingerprint that omits the shorter MaxTTL.
func (b *bed) beginUnbounded(t *testing.T) {
	set, err := quorum.Joint(b.set, b.set)
	if err != nil {
		t.Fatal(err)
	}
	old := serves(t, b, 0)
	for _, s := range b.memory {
		if err := s.Serve(t.Context(), b.request(""), old, append(slices.Clone(old), fingerprintOf(set, 15*time.Second))); err != nil {
			t.Fatal(err)
		}
	}
}
