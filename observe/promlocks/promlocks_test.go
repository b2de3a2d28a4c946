package promlocks_test

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/observe/promlocks"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

// Keys appear in labels only through KeyLabel.
func TestKeysAreNotLabelsByDefault(t *testing.T) {
	for name, test := range map[string]struct {
		options []promlocks.Option
		want    []string
	}{
		"by default": {},
		"with KeyLabel": {
			[]promlocks.Option{promlocks.KeyLabel(func(key string) string { return key[:len("report")] })},
			[]string{
				"quorum_lock_acquisitions_total=repor?", "quorum_lock_acquisitions_total=report", "quorum_lock_hold_seconds=repor?",
				"quorum_lock_hold_seconds=report", "quorum_lock_wait_seconds=repor?", "quorum_lock_wait_seconds=report",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locks, err := quorum.New(memstore.New("memory", memstore.WithClock(clock.Go())), quorum.WithClock(clock.Go()))
				if err != nil {
					t.Fatal(err)
				}
				registry := prometheus.NewPedanticRegistry()
				registry.MustRegister(promlocks.New(locks, test.options...))
				for _, key := range []string{"report:1", "report:2", "reporé"} {
					if _, err := locks.Acquire(t.Context(), key); err != nil {
						t.Fatal(err)
					}
				}
				synctest.Wait() // events may arrive after their call returns
				if err := locks.Close(t.Context()); err != nil {
					t.Fatal(err)
				}
				families, err := registry.Gather()
				if err != nil {
					t.Fatal(err)
				}
				var got []string
				for _, f := range families {
					for _, m := range f.GetMetric() {
						for _, l := range m.GetLabel() {
							if l.GetName() == "key" {
								got = append(got, f.GetName()+"="+l.GetValue())
							}
						}
					}
				}
				if !slices.Equal(got, test.want) {
					t.Errorf("labels with keys: %q, want %q", got, test.want)
				}
			})
		})
	}
}

func TestStoreThatIsRejectedAsUnsafeIsDown(t *testing.T) {
	store := storetest.Spoil(memstore.New("a"), storetest.Always(storetest.Fail(quorum.Undelivered(quorum.ErrUnsupported))))
	defer store.Close()
	locks, err := quorum.New(store)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = locks.Close(t.Context()) }()
	registry := prometheus.NewRegistry()
	registry.MustRegister(promlocks.New(locks))
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var up []float64
	for _, family := range families {
		if family.GetName() == "quorum_store_up" {
			up = append(up, family.GetMetric()[0].GetGauge().GetValue())
		}
	}
	if !slices.Equal(up, []float64{0}) {
		t.Errorf("quorum_store_up = %v, want 0", up)
	}
}

func TestClosedLockerReportsNoStoreHealth(t *testing.T) {
	locks := storetest.NewLocker(t, memstore.New("a"))
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(promlocks.New(locks))
	if err := locks.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range families {
		if name := family.GetName(); name == "quorum_store_up" || name == "quorum_stores_spare" {
			t.Errorf("a closed Locker reports %s", name)
		}
	}
}
