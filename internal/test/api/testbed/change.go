package testbed

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func CheckSingleHolder(t *testing.T, holder *quorum.Lease, contender *quorum.Locker, wait time.Duration) {
	t.Helper()
	if other, err := contender.Acquire(t.Context(), holder.Key(), quorum.Wait(wait)); err == nil && holder.Err() == nil {
		t.Errorf("two holders, with tokens %d and %d; the first is valid for %v", holder.Token(), other.Token(), holder.Remaining())
	}
}

func (b *Bed) Inject(rule storetest.Rule, stores ...int) {
	for _, i := range stores {
		b.Spoil[i].Set(rule)
	}
}

func (b *Bed) Hang(stores ...int) { b.Inject(storetest.Always(storetest.Hang()), stores...) }

// Heal makes stores work again.
func (b *Bed) Heal(stores ...int) {
	for _, i := range stores {
		b.Spoil[i].Set()
	}
}

// Change advances the change and tolerates stores that miss it.
func (r Rollout) Change(stage quorum.ChangeStage) {
	r.T.Helper()
	if report, err := r.Attempt(stage, 5*time.Minute); report == nil || report.Stage != stage {
		r.T.Fatalf("Change to %v = %+v, %v", stage, report, err)
	}
}

// Attempt runs a step of the change for at most limit.
func (r Rollout) Attempt(stage quorum.ChangeStage, limit time.Duration) (*quorum.ChangeReport, error) {
	ctx, cancel := context.WithTimeout(r.T.Context(), limit)
	defer cancel()
	return quorum.Change(ctx, r.LockerFor(r.Old), r.LockerFor(r.New), stage)
}

// Without returns the rollout as seen by a client that cannot reach some stores.
func (r Rollout) Without(stores ...int) Rollout {
	v := Rollout{r.View(), r.Old, r.New}
	v.Down(stores...)
	return v
}

// UseOnce sends one acquisition to all stores of a set from a short-lived client.
func (b *Bed) UseOnce(l Layout) {
	locker := b.LockerFor(l)
	_, _ = locker.TryAcquire(b.T.Context(), "other", quorum.AskOrder(quorum.AllAtOnce))
	b.Settle()
	_ = locker.Close(b.T.Context())
}

// Migration is a membership change from one set to another, with the Lockers of the clients
// before, during and after it.
type Migration struct {
	b                 *Bed
	Old, Between, New *quorum.Locker
}

// NewMigration builds the old and the new set from the test bed's stores with the given indexes.
func NewMigration(t *testing.T, b *Bed, old, new []int, options ...quorum.Option) *Migration {
	t.Helper()
	pick := func(of []int) *quorum.CombinedStore {
		var members []quorum.Store
		for _, i := range of {
			members = append(members, b.Spoil[i])
		}
		return MustCombine(t, quorum.Consensus(), members...)
	}
	s := &Migration{b: b, Old: b.LockerOf(pick(old)), New: b.LockerOf(pick(new), options...)}
	between, err := quorum.Between(s.Old, s.New)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = between.Close(context.Background()) })
	s.Between = between
	return s
}

func (s *Migration) ChangeTo(t *testing.T, stage quorum.ChangeStage) {
	t.Helper()
	report, err := quorum.Change(t.Context(), s.Old, s.New, stage)
	if err != nil || report.Stage != stage {
		t.Fatalf("Change to %v = %+v, %v", stage, report, err)
	}
}

var Gone = storetest.Always(storetest.Fail(errors.New("no route")))

// Layout describes a set in terms of the test bed's stores.
type Layout struct {
	Stores   []int
	MaxTTL   time.Duration // 0 is 15 seconds, like the TTL
	Strategy quorum.Strategy
	Zones    bool // every three stores form a nested set
}

func (b *Bed) LockerFor(l Layout) *quorum.Locker {
	var members []quorum.Store
	for _, i := range l.Stores {
		members = append(members, b.Spoil[i])
	}
	if l.Zones {
		var zones []quorum.Store
		for zone := range slices.Chunk(members, 3) {
			zones = append(zones, MustCombine(b.T, quorum.Consensus(), zone...))
		}
		members = zones
	}
	if l.Strategy == nil {
		l.Strategy = quorum.Consensus()
	}
	maxTTL := cmp.Or(l.MaxTTL, 15*time.Second)
	return b.LockerOf(MustCombine(b.T, l.Strategy, members...), quorum.MaxTTL(maxTTL), quorum.TTL(min(maxTTL, 15*time.Second)))
}

// Rollout is a change whose clients are already running when they learn the new set.
type Rollout struct {
	*Bed
	Old, New Layout
}

func (r Rollout) Follow(l *quorum.Locker) *quorum.Locker {
	r.T.Helper()
	to := r.LockerFor(r.New)
	result, err := quorum.DuringChange(r.T.Context(), l, to)
	if err != nil {
		r.T.Fatal(err)
	}
	r.T.Cleanup(func() { _ = result.Close(context.Background()) })
	return l
}

func (r Rollout) Client() *quorum.Locker { return r.Follow(r.LockerFor(r.Old)) }

// Advance runs steps of the change with a pause after each.
func (r Rollout) Advance(pause time.Duration, stages ...quorum.ChangeStage) {
	r.T.Helper()
	for _, stage := range stages {
		if report, err := quorum.Change(r.T.Context(), r.LockerFor(r.Old), r.LockerFor(r.New), stage); err != nil || report.Stage != stage {
			r.T.Fatalf("Change to %v = %+v, %v", stage, report, err)
		}
		time.Sleep(pause)
	}
}

var (
	ThreeStores = Layout{Stores: []int{0, 1, 2}}
	OtherStores = Layout{Stores: []int{3, 4, 5}}
	AllSteps    = []quorum.ChangeStage{quorum.ChangeJoining, quorum.ChangeOpened, quorum.ChangeDone}
)

// Mismatch is the response of a store with a different quorum configuration.
var Mismatch = &quorum.RefusedError{Outcome: quorum.OutcomeMismatch, Reason: "quorum configuration mismatch"}
