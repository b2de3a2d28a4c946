package storetest

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// ErrSpoiled is the default error of an injected fault.
var ErrSpoiled = errors.New("storetest: injected fault")

// Rule selects calls and the faults to inject into them.
type Rule struct {
	// Match selects the calls; nil selects all. The log is locked while it runs, so it
	// must not use the Spoiled.
	Match func(Call) bool
	// Faults are applied in order, the first outermost.
	Faults []Fault
}

// On returns a rule for the calls that match.
func On(match func(Call) bool, faults ...Fault) Rule { return Rule{match, faults} }

// Always returns a rule for all calls.
func Always(faults ...Fault) Rule { return Rule{nil, faults} }

// Fault is a failure that can be injected into a call. Faults compose in order: Always(Latency(d),
// DropReply(nil)) delays the request and then drops the response.
type Fault struct {
	around func(s *Spoiled, r quorum.Request, send, late sender) sender
}

// sender forwards a request.
type sender = func(context.Context) error

// Latency delays the request by d. If the call's context is done first, the request is not applied.
func Latency(d time.Duration) Fault {
	return Fault{func(s *Spoiled, _ quorum.Request, send, _ sender) sender {
		return func(ctx context.Context) error {
			if err := sleep(ctx, d); err != nil {
				return err
			}
			return send(ctx)
		}
	}}
}

// LateReply delays the response by d. If the call's context is done first, the call fails even
// though the request was applied.
func LateReply(d time.Duration) Fault {
	return Fault{func(s *Spoiled, _ quorum.Request, send, _ sender) sender {
		return func(ctx context.Context) error {
			err := send(ctx)
			if ended := sleep(ctx, d); ended != nil {
				return ended
			}
			return err
		}
	}}
}

// Fail fails with err, or [ErrSpoiled] if it is nil, and does not apply the request. Use
// quorum.Undelivered(err) for a request that was certainly not sent.
func Fail(err error) Fault {
	return Fault{func(*Spoiled, quorum.Request, sender, sender) sender {
		return func(context.Context) error { return cmp.Or(err, ErrSpoiled) }
	}}
}

// DropReply applies the request, but fails with err, or [ErrSpoiled] if it is nil.
func DropReply(err error) Fault {
	return Fault{func(_ *Spoiled, _ quorum.Request, send, _ sender) sender {
		return func(ctx context.Context) error {
			_ = send(ctx)
			return cmp.Or(err, ErrSpoiled)
		}
	}}
}

// Hang blocks until the call's context is done, and does not apply the request.
func Hang() Fault {
	return Fault{func(s *Spoiled, _ quorum.Request, _, _ sender) sender {
		return func(ctx context.Context) error {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-s.life.Done():
				return ErrSpoiled
			}
		}
	}}
}

// Freeze blocks the call until [Spoiled.Thaw], even if its context is done, and then applies the
// request. It simulates a client library that ignores contexts.
func Freeze() Fault {
	return Fault{func(s *Spoiled, _ quorum.Request, send, _ sender) sender {
		return func(ctx context.Context) error {
			<-s.thawed
			return send(context.WithoutCancel(ctx))
		}
	}}
}

// LateApply fails the call immediately with err, and applies its request d later. If err is nil,
// the call instead blocks until its context is done and returns the context's error.
func LateApply(d time.Duration, err error) Fault {
	return Fault{func(s *Spoiled, r quorum.Request, _, late sender) sender {
		return func(ctx context.Context) error {
			if err == nil {
				if ended := Hang().around(s, r, nil, nil)(ctx); ended == ErrSpoiled {
					return ended // closed
				}
			}
			s.later(d, r, late)
			if err == nil {
				return ctx.Err()
			}
			return err
		}
	}}
}

// Double duplicates the request. It sends the copy d after the response, or before the call
// returns if d is 0. The call returns the first response, with Clean cleared in a rejection. Use
// [Spoiled.Pretend] to declare that the client may duplicate requests.
func Double(d time.Duration) Fault {
	return Fault{func(s *Spoiled, r quorum.Request, send, late sender) sender {
		return func(ctx context.Context) error {
			err := send(ctx)
			if d == 0 {
				_ = late(ctx)
			} else {
				s.later(d, r, late)
			}
			if refusal, ok := errors.AsType[*quorum.RefusedError](err); ok {
				dirty := *refusal
				dirty.Clean = false
				return &dirty
			}
			return err
		}
	}}
}

// Do calls f before forwarding the request. For example, f can advance a clock, call
// [Spoiled.Replace] or wait for another call.
func Do(f func()) Fault {
	return Fault{func(_ *Spoiled, _ quorum.Request, send, _ sender) sender {
		return func(ctx context.Context) error {
			f()
			return send(ctx)
		}
	}}
}

// Panic panics with v and does not apply the request.
func Panic(v any) Fault {
	return Fault{func(*Spoiled, quorum.Request, sender, sender) sender {
		return func(context.Context) error { panic(v) }
	}}
}

// sleep waits for d, or returns the context's error if that is done first.
func sleep(ctx context.Context, d time.Duration) error {
	if d > 0 && delay.Sleep(ctx, d) {
		return nil
	}
	return ctx.Err()
}

// later sends a request after d, on a goroutine that Close cancels. The request's timeout still
// applies.
func (s *Spoiled) later(d time.Duration, r quorum.Request, send sender) {
	done := make(chan struct{})
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil {
		return
	}
	s.pending[done] = true
	go func() { // ends when the request was applied, at the latest in Close
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.pending, done)
			close(done)
		}()
		if sleep(s.life, d) != nil {
			return
		}
		ctx, cancel := s.life, context.CancelFunc(func() {})
		if r.Limit > 0 {
			ctx, cancel = context.WithTimeout(ctx, r.Limit)
		}
		defer cancel()
		_ = send(ctx)
	}()
}
