package scenario

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// injectableBugs are the bugs that a scenario can inject. Each breaks one rule of the protocol.
var injectableBugs = []struct {
	name   string
	bug    core.Bugs
	mutant sim.Mutant
}{
	{name: "plain-maximum", bug: core.BugNoWriteBack},
	{name: "one-owner", bug: core.BugOneOwner},
	{name: "unknown-is-no", bug: core.BugUnknownIsNo},
	{name: "callers-context", bug: core.BugCallersContext},
	{name: "validity-from-reply", bug: core.BugValidityFromReply},
	{name: "no-drift", bug: core.BugNoDrift},
	{name: "late-grant-kept", bug: core.BugLateGrantKept},
	{name: "forgets-unseen", mutant: sim.ForgetsUnseen},
	{name: "no-tombstones", mutant: sim.NoTombstones},
	{name: "no-repairs", mutant: sim.NoRepairs},
	{name: "redlock", bug: sim.RedlockBugs, mutant: sim.RedlockMutant},
}

// AsRedlock makes the clients and stores of a simulation behave like plain Redlock.
func AsRedlock(c *sim.Config) {
	c.Order = core.AllAtOnce
	c.Bugs = sim.RedlockBugs
	c.Mutant = sim.RedlockMutant
}

func (f *File) bugs(c *sim.Config) error {
	for _, name := range f.Mistake {
		i := slices.Index(Mistakes(), name)
		if i < 0 {
			return fmt.Errorf("%q is not one of %s", name, strings.Join(Mistakes(), ", "))
		}
		c.Bugs |= injectableBugs[i].bug
		c.Mutant |= injectableBugs[i].mutant
	}
	if c.IsRedlock() && f.Order == "" {
		c.Order = core.AllAtOnce
	}
	return nil
}

// Mistakes returns the valid values of the mistake field.
func Mistakes() []string {
	var names []string
	for _, m := range injectableBugs {
		names = append(names, m.name)
	}
	return names
}
