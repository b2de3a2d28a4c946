package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/engine/delay"
)

// Story is the demo that shows each guarantee once, in a fixed order.
type Story struct {
	Counts bool // the summary begins with the line of counts that Run prints
}

// Run writes the story to out. It returns ErrFailed at the first result that breaks a guarantee.
func (c Story) Run(ctx context.Context, out io.Writer) error { return c.runOn(ctx, newStage(out)) }

const (
	// readingTime is the pause before each scene.
	readingTime = 700 * time.Millisecond
	// sceneLimit ends a scene that hangs. A scene takes milliseconds.
	sceneLimit = time.Minute
)

var scenes = []struct {
	name, lesson string
	play         func(*stage, context.Context) error
}{
	{"Quorum", "a lock needs the votes of a majority, here 2 of the 3 stores.", (*stage).takeTurns},
	{"Failure", "locking continues while a majority of the stores is up.", (*stage).loseStore},
	{"Quarantine", "a store that lost its votes could help elect a second holder, " +
		"so it may not vote until every vote that it lost has expired.", (*stage).restartEmpty},
	{"Rollback", "an attempt that gets too few votes gives them back.", (*stage).loseMajority},
	{"Fencing", "each holder gets a higher token and sends it with its writes. " +
		"The database rejects a token that is below the highest it has seen.", (*stage).pauseHolder},
}

func (c Story) runOn(ctx context.Context, s *stage) error {
	s.screen.line("Three workers share one lock on three in-memory stores: a, b and c.")
	s.screen.line("The library is real and every result is checked. The clock is simulated.")
	err := s.playScenes(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	s.screen.line("")
	if c.Counts {
		s.screen.counts(s.guard.report(), s.nodes)
	}
	s.screen.verdict(s.guard.report())
	return err
}

func (s *stage) playScenes(ctx context.Context) error {
	for i, scene := range scenes {
		delay.Sleep(ctx, readingTime)
		s.screen.line("\n%s", wrap(fmt.Sprintf("%d. ", i+1), scene.name+": "+scene.lesson))
		limited, cancel := context.WithTimeout(ctx, sceneLimit)
		err := scene.play(s, limited)
		err = errors.Join(err, s.closeLockers(limited))
		cancel()
		if err != nil {
			return fmt.Errorf("%w in step %d (%s): %v; please report this with the output", ErrFailed, i+1, scene.name, err)
		}
	}
	return nil
}

func (s *stage) takeTurns(ctx context.Context) error {
	first, err := s.acquire(ctx, 1)
	if err != nil {
		return err
	}
	if _, err := s.failToAcquire(ctx, 2, quorum.ErrHeld); err != nil {
		return err
	}
	if err := first.Release(ctx); err != nil {
		return err
	}
	s.say("worker 2 found the lock held; then worker 1 released it")
	_, err = s.takeTurn(ctx, 2)
	return err
}

func (s *stage) loseStore(ctx context.Context) error {
	s.nodes.kill(s.a)
	s.say("store a went down")
	_, err := s.takeTurn(ctx, 3)
	return err
}

func (s *stage) restartEmpty(ctx context.Context) error {
	s.nodes.restartEmpty(s.a)
	state, err := s.inspectA(ctx)
	if err != nil {
		return err
	}
	if state.QuarantineLeft < storyTTL {
		return fmt.Errorf("store a lost its data, but is quarantined for only %v", state.QuarantineLeft)
	}
	s.say("store a restarted without its data and is quarantined")
	votes, err := s.takeTurn(ctx, 1)
	if err != nil {
		return err
	}
	if votes[0].Outcome == quorum.OutcomeGranted {
		return errors.New("store a voted during its quarantine")
	}
	waited := state.QuarantineLeft
	if err := s.closeLockers(ctx); err != nil { // leaves the recovery to the next inspection
		return err
	}
	s.clock.Advance(waited)
	if state, err = s.inspectA(ctx); err != nil {
		return err
	}
	if state.Quarantine {
		return fmt.Errorf("store a is still quarantined after %v", waited)
	}
	s.say("%.0fs later, store a votes again; tokens jump ahead so that none repeats", waited.Seconds())
	return nil
}

func (s *stage) loseMajority(ctx context.Context) error {
	s.nodes.kill(s.b)
	s.nodes.kill(s.c)
	votes, err := s.failToAcquire(ctx, 2, quorum.ErrNoQuorum)
	if err != nil {
		return err
	}
	s.guard.outage()
	if got := voters(votes); got != s.a.Name() {
		return fmt.Errorf("only store a is up, but worker 2 got the votes %q", got)
	}
	s.say("stores b and c went down; worker 2 got only the vote of a, and no lock")
	if err := s.closeLockers(ctx); err != nil { // waits for the rollback
		return err
	}
	state, err := s.inspectA(ctx)
	if err != nil {
		return err
	}
	if len(state.Holders) > 0 {
		return errors.New("store a still has the vote of the failed attempt")
	}
	s.say("worker 2 gave that vote back, so store a is free for the next worker")
	s.b.down.Store(false)
	s.c.down.Store(false)
	s.say("stores b and c came back with their data")
	return nil
}

func (s *stage) pauseHolder(ctx context.Context) error {
	paused, err := s.acquire(ctx, 3)
	if err != nil {
		return err
	}
	const frozen = storyTTL + 10*time.Second
	s.clock.Advance(frozen) // in one step, so that the holder has no chance to renew
	if !errors.Is(paused.Err(), quorum.ErrLost) {
		return errors.New("the lease of worker 3 outlasted its TTL")
	}
	s.guard.lost()
	s.say("worker 3 froze for %.0fs before a write; its lock expired after %.0fs", frozen.Seconds(), storyTTL.Seconds())
	next, err := s.acquire(ctx, 1)
	if err != nil {
		return err
	}
	if accepted := s.write(next.Token()); !accepted {
		return errors.New("the database rejected the write of the holder")
	}
	s.say("worker 1 wrote with token %d: accepted", next.Token())
	if accepted := s.write(paused.Token()); accepted {
		return errors.New("the database accepted the write of a former holder")
	}
	s.say("worker 3 woke up and wrote with token %d: rejected as stale", paused.Token())
	return next.Release(ctx)
}
