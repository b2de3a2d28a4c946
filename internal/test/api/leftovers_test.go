package api_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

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
				time.Sleep(row.outage)
				synctest.Wait()
				earlier := len(failures)

				setAll(noRelease)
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
