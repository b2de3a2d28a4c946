package quorumsim

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/quorumlock/quorum/internal/sim"
)

// parse turns the script of a configuration into a job.
func parse(cfg Config) (func(*Job), error) {
	var steps []*sim.Step
	script := sim.Script{Duration: cfg.Duration, MaxTTL: cfg.MaxTTL}
	script.Client = func(name string) (int, error) {
		client, err := strconv.Atoi(name)
		if err != nil || client < 0 || client >= cfg.Clients {
			return 0, fmt.Errorf("%q must be a number below the number of clients, %d", name, cfg.Clients)
		}
		return client, nil
	}
	script.Complete = func(s *sim.Step) error {
		steps = append(steps, s)
		isWrite := s.Verb == "write" && (len(s.Args) == 1 || writesAnyway(s))
		switch {
		case s.TTL > cfg.MaxTTL:
			return fmt.Errorf("extend by %v: must be at most MaxTTL %v", s.TTL, cfg.MaxTTL)
		case s.IsCommon() || isWrite || s.Verb == "log":
			return nil
		}
		return fmt.Errorf("%q is not one of: acquire KEY [OPTION...]; extend KEY TTL; write KEY RESOURCE [anyway]; release KEY; log TEXT", s.Command())
	}
	err := script.Parse(cfg.Script)
	return func(j *Job) { play(j, steps) }, err
}

func writesAnyway(s *sim.Step) bool { return len(s.Args) == 2 && s.Args[1] == "anyway" }

// play runs the events of one client. A restarted process skips the events that were
// due before it started.
func play(j *Job, steps []*sim.Step) {
	held := map[string]*Lease{}
	started := j.r.world.Now()
	for _, s := range steps {
		if s.Client != j.Client() || s.At < started {
			continue
		}
		if wait := s.At - j.r.world.Now(); wait > 0 {
			j.Sleep(wait)
		}
		if err := playStep(j, s, held); err != nil {
			j.Log("cannot %s %s: %s", s.Verb, s.Key, strings.ReplaceAll(err.Error(), "quorumsim: ", ""))
		}
	}
	j.Sleep(j.r.cfg.Duration) // returning would release locks that the script still holds
}

func playStep(j *Job, s *sim.Step, held map[string]*Lease) error {
	l := held[s.Key]
	switch {
	case s.Verb == "log":
		j.Log("%s", strings.TrimPrefix(s.Command(), "log "))
		return nil
	case s.Verb == "acquire":
		lease, err := j.Acquire(s.Key, Ask(s.Ask))
		if err == nil {
			held[s.Key] = lease
		}
		return err
	case l == nil:
		return errors.New("never acquired")
	}
	switch s.Verb {
	case "extend":
		return l.Extend(s.TTL)
	case "release":
		return l.Release()
	}
	if err := l.Err(); err != nil && !writesAnyway(s) {
		return err
	}
	return j.Write(s.Args[0], l.Token())
}
