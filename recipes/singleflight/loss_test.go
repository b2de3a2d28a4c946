package singleflight_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/recipes/singleflight"
	"github.com/quorumlock/quorum/stores/memstore"
	"github.com/quorumlock/quorum/storetest"
)

const flightLock = "tokens#flight:k"

// lossScene is a group whose calls of Fill wait for the test's instructions.
type lossScene struct {
	*testing.T
	group   *singleflight.Group[int64]
	servers []quorum.Store
	network []*storetest.Spoiled
	fills   chan *fill
	lose    func() // ends the current lease, and returns when the lock is available again
}

// fill is a running call of Fill. It ignores its context.
type fill struct {
	ctx    context.Context
	lease  *quorum.Lease
	finish chan func() (int64, error)
}

func (f *fill) returns(value int64, err error) {
	f.finish <- func() (int64, error) { return value, err }
	synctest.Wait()
}

// forEachLoss runs a test once for each way in which a lease can be lost.
func forEachLoss(t *testing.T, test func(*lossScene)) {
	const notice = 30 * time.Second // for the holder to notice, and for its votes to expire
	for name, loss := range map[string]struct {
		options []quorum.Option
		cause   func(*lossScene)
	}{
		"outage": {nil, func(s *lossScene) {
			inject(s.network, storetest.Always(storetest.Hang()))
			time.Sleep(notice)
			inject(s.network, storetest.Always())
		}},
		"data loss": {nil, func(s *lossScene) {
			for _, server := range s.servers {
				server.(*memstore.Store).Restart(false)
			}
			time.Sleep(2 * time.Minute)
		}},
		"Force": {nil, func(s *lossScene) {
			operator, _ := storetest.NewProcess(s, s.servers)
			lease, err := operator.Force(s.Context(), flightLock)
			if err != nil {
				s.Fatal(err)
			}
			defer lease.Release(s.Context())
			time.Sleep(notice)
		}},
		"NoRenew":   {[]quorum.Option{quorum.NoRenew()}, func(*lossScene) { time.Sleep(notice) }},
		"MaxHold":   {[]quorum.Option{quorum.MaxHold(10 * time.Second)}, func(*lossScene) { time.Sleep(notice) }},
		"Heartbeat": {[]quorum.Option{quorum.Heartbeat(10 * time.Second)}, func(*lossScene) { time.Sleep(notice) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newLossScene(t)
				s.group.Options, s.lose = loss.options, func() { loss.cause(s) }
				test(s)
			})
		})
	}
}

func newLossScene(t *testing.T) *lossScene {
	s := &lossScene{T: t, servers: storetest.Servers(3), fills: make(chan *fill, 10)}
	s.group = &singleflight.Group[int64]{
		Name: "tokens",
		Load: func(context.Context, string) (int64, bool, error) { return 0, false, nil },
		Fill: func(ctx context.Context, _ string, lease *quorum.Lease) (int64, error) {
			f := &fill{ctx, lease, make(chan func() (int64, error))}
			s.fills <- f
			select {
			case result := <-f.finish:
				return result()
			case <-t.Context().Done():
				return 0, t.Context().Err()
			}
		},
	}
	s.group.Locks, s.network = storetest.NewProcess(t, s.servers)
	return s
}

// start calls Get, and waits for the call of Fill that it causes.
func (s *lossScene) start(timeout time.Duration) (<-chan result, *fill) {
	s.Helper()
	caller := get(s.T, s.group, timeout)
	select {
	case f := <-s.fills:
		return caller, f
	case r := <-caller:
		s.Fatalf("Get = %d, %v without a call of Fill", r.value, r.err)
		return nil, nil
	}
}

func TestLossCancelsFillAndReachesAllItsCallers(t *testing.T) {
	forEachLoss(t, func(s *lossScene) {
		first, f := s.start(time.Hour)
		second := get(s.T, s.group, time.Hour)
		synctest.Wait()
		s.lose()
		if cause := context.Cause(f.ctx); !errors.Is(cause, quorum.ErrLost) {
			s.Fatalf("the context of Fill has the cause %v, want ErrLost", cause)
		}
		f.returns(7, f.ctx.Err())
		for _, r := range []result{<-first, <-second} {
			if r.value != 0 || !errors.Is(r.err, quorum.ErrLost) {
				s.Errorf("Get = %d, %v; want ErrLost", r.value, r.err)
			}
		}
	})
}

func TestFillThatSucceedsAfterLossReturnsItsValue(t *testing.T) {
	forEachLoss(t, func(s *lossScene) {
		caller, f := s.start(time.Hour)
		s.lose()
		f.returns(7, nil)
		if r := <-caller; r.value != 7 || r.err != nil {
			s.Errorf("Get = %d, %v; want the stored value", r.value, r.err)
		}
	})
}

func TestLossDuringLoadCancelsItAndPreventsFill(t *testing.T) {
	for name, stored := range map[string]bool{"miss": false, "hit": true} {
		t.Run(name, func(t *testing.T) {
			forEachLoss(t, func(s *lossScene) {
				s.group.Load = func(ctx context.Context, _ string) (int64, bool, error) {
					if quorum.Held(ctx, flightLock) != nil {
						return 0, false, nil
					}
					if s.lose(); ctx.Err() == nil {
						s.Error("the loss did not cancel Load")
					}
					return 7, stored, nil
				}
				r := <-get(s.T, s.group, time.Hour)
				if len(s.fills) > 0 {
					s.Error("Fill was called without the lock")
				}
				if stored && (r.value != 7 || r.err != nil) || !stored && !errors.Is(r.err, quorum.ErrLost) {
					s.Errorf("Get = %d, %v", r.value, r.err)
				}
			})
		})
	}
}

// However the flight that lost its lock ends, the next one keeps its lock, its callers and its result.
func TestLaterCallersShareOneNewFillAfterLoss(t *testing.T) {
	for name, end := range map[string]func(old *fill, leave func()){
		"old fill is stuck": func(*fill, func()) {},
		"old fill succeeds": func(old *fill, _ func()) { old.returns(1, nil) },
		"old fill fails":    func(old *fill, _ func()) { old.returns(0, old.ctx.Err()) },
		"old fill panics":   func(old *fill, _ func()) { old.finish <- func() (int64, error) { panic("stale") } },
		"old caller leaves": func(_ *fill, leave func()) { leave() },
	} {
		t.Run(name, func(t *testing.T) {
			forEachLoss(t, func(s *lossScene) {
				ctx, leave := context.WithCancel(s.Context())
				defer leave()
				go s.group.Get(ctx, "k") // exits after leave
				old := <-s.fills
				s.lose()
				second, current := s.start(time.Hour)
				if current.lease.Token() <= old.lease.Token() {
					s.Errorf("token %d follows %d, so it cannot fence the old fill", current.lease.Token(), old.lease.Token())
				}
				end(old, leave)
				time.Sleep(time.Second)
				third := get(s.T, s.group, time.Minute)
				time.Sleep(time.Second)
				if err := current.ctx.Err(); err != nil {
					s.Errorf("the new fill was canceled: %v", context.Cause(current.ctx))
				}
				current.returns(2, nil)
				for _, r := range []result{<-second, <-third} {
					if r.value != 2 || r.err != nil {
						s.Errorf("Get = %d, %v; want the result of the second fill", r.value, r.err)
					}
				}
			})
		})
	}
}

func TestPanicAfterLossBecomesAnError(t *testing.T) {
	forEachLoss(t, func(s *lossScene) {
		caller, f := s.start(time.Hour)
		s.lose()
		f.finish <- func() (int64, error) { panic("stale") }
		if r := <-caller; r.err == nil || !strings.Contains(r.err.Error(), "stale") {
			s.Errorf("Get = %v, want the panic", r.err)
		}
	})
}

func TestWaitingProcessFillsAfterLoss(t *testing.T) {
	forEachLoss(t, func(s *lossScene) {
		s.start(time.Hour)
		var c cache
		other, _ := c.group(s.T, s.servers)
		waiter := get(s.T, other, time.Hour)
		if time.Sleep(time.Second); c.fills.Load() != 0 {
			s.Error("another process filled before the loss")
		}
		s.lose()
		if r := <-waiter; r.value != 1 || r.err != nil {
			s.Errorf("Get in another process = %d, %v; want its own fill", r.value, r.err)
		}
	})
}

func TestCloseCancelsFillAndWaitsForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLossScene(t)
		caller, f := s.start(time.Hour)
		closed := make(chan error, 1)
		go func() { closed <- s.group.Locks.Close(context.Background()) }() // exits after Fill has returned
		if time.Sleep(time.Second); f.ctx.Err() == nil || len(closed) > 0 {
			t.Errorf("the context of Fill has the error %v; Close has returned: %v", f.ctx.Err(), len(closed) > 0)
		}
		f.returns(7, nil)
		if r, err := <-caller, <-closed; r.value != 7 || r.err != nil || err != nil {
			t.Errorf("Get = %d, %v and Close = %v; want the stored value", r.value, r.err, err)
		}
	})
}
