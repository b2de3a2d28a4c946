package scenario

import (
	"fmt"
	"slices"

	"github.com/quorumlock/quorum/internal/sim"
)

// step is one line of a script, with the request for its key.
type step struct {
	*sim.Step
	request sim.Request
}

func (s *step) writesAnyway() bool { return slices.Equal(s.Args, []string{"anyway"}) }

func (f *File) script(c *sim.Config) error {
	if f.Script == "" {
		return nil
	}
	script := sim.Script{Duration: c.Duration, MaxTTL: max(c.MaxTTL, c.TTL)}
	script.Client = func(name string) (int, error) { return f.client(c, name) }
	script.Complete = func(line *sim.Step) error {
		key, err := f.key(c, line.Key, line.Verb == "acquire")
		if err != nil {
			return fmt.Errorf("key %w", err)
		}
		s := step{line, line.Ask.Request(key, c.Order)}
		f.steps = append(f.steps, s)
		isWrite := s.Verb == "write" && (len(s.Args) == 0 || s.writesAnyway())
		isCancel := s.Verb == "cancel" && len(s.Args) == 0
		if s.IsCommon() || isWrite || isCancel {
			return nil
		}
		return fmt.Errorf("%q is not one of: acquire KEY [OPTION...]; extend KEY TTL; write KEY [anyway]; cancel KEY; release KEY", s.Command())
	}
	return script.Parse(f.Script)
}
