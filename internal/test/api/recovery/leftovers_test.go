package recovery_test

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/storetest"
)

func TestOwnLeftoverVotesAreNotAnotherOwner(t *testing.T) {
	noRelease := storetest.On(storetest.Verbs(storetest.VerbRelease), storetest.Fail(nil))
	for _, row := range []struct {
		name          string
		failedRelease bool // instead of an abandoned attempt
		otherHolder   bool
		wait, outage  time.Duration
		want, not     error
	}{
		{name: "abandoned attempt", want: quorum.ErrNoQuorum, not: quorum.ErrHeld},
		{name: "abandoned attempt and a wait", wait: time.Second, want: quorum.ErrNoQuorum, not: quorum.ErrHeld},
		{name: "failed release", failedRelease: true, want: quorum.ErrNoQuorum, not: quorum.ErrHeld},
		{name: "rollback given up", outage: 8 * time.Second, want: quorum.ErrNoQuorum, not: quorum.ErrHeld},
		{name: "release given up", failedRelease: true, outage: 8 * time.Second, want: quorum.ErrNoQuorum, not: quorum.ErrHeld},
		{name: "another holder", otherHolder: true, want: quorum.ErrHeld, not: quorum.ErrNoQuorum},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers, failures := storetest.Servers(3), make(chan error, 10)
				locks, network := storetest.NewProcess(t, servers, quorum.Observe(func(e quorum.Event) {
					if e.Kind == quorum.EventFailed {
						failures <- e.Err
					}
				}))
				setAll := func(rules ...storetest.Rule) {
					for _, link := range network {
						link.Set(rules...)
					}
				}
				if row.otherHolder {
					other, _ := storetest.NewProcess(t, servers, quorum.Label("other"), quorum.AskOrder(quorum.AllAtOnce))
					if _, err := other.TryAcquire(t.Context(), "k"); err != nil {
						t.Fatal(err)
					}
					synctest.Wait() // until it has every vote
				}
				setAll(noRelease)
				if !row.failedRelease {
					setAll(noRelease, storetest.Always(storetest.DropReply(nil)))
				}
				lease, err := locks.TryAcquire(t.Context(), "k")
				if err == nil {
					err = lease.Release(t.Context())
				}
				if !errors.Is(err, quorum.ErrNoQuorum) {
					t.Fatalf("error during the outage = %v, want ErrNoQuorum", err)
				}
				synctest.Sleep(row.outage)
				earlier := len(failures)

				setAll(noRelease)
				if row.otherHolder {
					setAll() // only an acknowledged release shows whose vote it is
				}
				if _, err = locks.Acquire(t.Context(), "k", quorum.Wait(row.wait)); !errors.Is(err, row.want) || errors.Is(err, row.not) {
					t.Errorf("error after the outage = %v, want only %v", err, row.want)
				}
				synctest.Wait()
				if n := len(failures) - earlier; n != 1 {
					t.Errorf("%d failure events, want 1", n)
				}
				setAll()
			})
		})
	}
}

// leaveVotes acquires the key "k" on every store, and releases it while the stores in down fail.
func leaveVotes(ctx context.Context, t *testing.T, locks *quorum.Locker, down []*storetest.Spoiled) {
	t.Helper()
	lease, err := locks.TryAcquire(ctx, "k", quorum.AskOrder(quorum.AllAtOnce))
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	for _, link := range down {
		link.Set(storetest.Always(storetest.Fail(nil)))
	}
	_ = lease.Release(ctx)      // it fails if most stores are down
	time.Sleep(8 * time.Second) // longer than ReleaseLimit
	for _, link := range down {
		link.Set()
	}
}

func TestLeftoverVotesDoNotRetainTheCallersContext(t *testing.T) {
	type requestKey struct{}
	for name, down := range map[string]int{"one store": 1, "every store": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				locks, network := storetest.NewProcess(t, storetest.Servers(3), quorum.Observe(func(quorum.Event) {}))
				request := new([1024]byte)
				retained := weak.Make(request)
				leaveVotes(context.WithValue(t.Context(), requestKey{}, request), t, locks, network[:down])
				synctest.Wait()
				runtime.GC()
				if retained.Value() != nil {
					t.Error("the Locker still refers to the context of a lease that has ended")
				}
			})
		})
	}
}

func TestContentionAfterAnOutageIsNotAnOutage(t *testing.T) {
	for name, down := range map[string]int{"one store": 1, "every store": 3} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				servers, quiet := storetest.Servers(3), quorum.Observe(func(quorum.Event) {})
				locks, network := storetest.NewProcess(t, servers, quiet)
				other, _ := storetest.NewProcess(t, servers, quiet, quorum.AskOrder(quorum.AllAtOnce))
				leaveVotes(t.Context(), t, locks, network[:down])
				time.Sleep(8 * time.Second) // the votes expire
				if down == len(network) {
					if err := locks.Do(t.Context(), "k", func(context.Context, *quorum.Lease) error { return nil }); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
				}
				if _, err := other.TryAcquire(t.Context(), "k"); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				network[2].Set(storetest.Always(storetest.Latency(100 * time.Millisecond)))
				if _, err := locks.TryAcquire(t.Context(), "k"); !errors.Is(err, quorum.ErrHeld) {
					t.Errorf("error = %v, want ErrHeld", err)
				}
			})
		})
	}
}
