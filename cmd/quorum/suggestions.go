package main

import (
	"cmp"
	"regexp"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// flagEquivalents maps flags of flock, consul lock and similar tools to their equivalents.
var flagEquivalents = map[string]string{
	"no-wait": "use --try", "nowait": "use --try", "nonblock": "use --try", "nb": "use --try",
	"timeout": "use --wait", "w": "use --wait", "s": "use --shared", "name": "use --label",
	"n": "use --try, or --slots to allow multiple holders",
	"c": "use quorum run KEY -- sh -c 'LINE'", "command": "use quorum run KEY -- sh -c 'LINE'",
	"x": "omit it: locks are exclusive by default", "e": "omit it: locks are exclusive by default", "exclusive": "omit it: locks are exclusive by default",
	"o": "omit it: quorum always behaves this way", "close": "omit it: quorum always behaves this way",
	"child-exit-code": "omit it: quorum always behaves this way", "pass-stdin": "omit it: quorum always behaves this way",
}

// commandEquivalents maps commonly guessed subcommands to their equivalents.
var commandEquivalents = map[string]string{
	"ls": "list", "show": "status", "break": "force",
	"lock": "run", "exec": "run", "setup": "init",
	"unlock": "release HANDLE for a lock from quorum acquire, or quorum force KEY if the holder is stuck",
}

// unknownFlag matches pflag's errors. pflag parses a long name with a single dash as a sequence of
// short flags, and reports the first unknown one.
var unknownFlag = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^unknown (?:flag: -|shorthand flag: '(.)' in )-([a-z-]+)`)
})

// flagError adds a suggestion to a flag parsing error.
func flagError(cmd *cobra.Command, err error) error {
	if !cmd.HasParent() && cmd.Flags().NArg() > 0 { // the flag follows a word that is not a subcommand
		return unknownSubcommand(cmd, cmd.Flags().Arg(0))
	}
	if words := cmd.Flags().Args(); cmd.Name() == "run" && len(words) > 1 { // the flag follows the key and a command
		return exit.Usagef("%v; put -- before the command: quorum run %s -- %s ...", err, quote(words[0]), quote(words[1:]...))
	}
	found := unknownFlag().FindStringSubmatch(err.Error())
	if found != nil && !cmd.HasParent() {
		if flag, _ := subcommandFlag(cmd, "--"+found[2]); flag != nil {
			return exit.Usagef("--%s needs a subcommand, such as run or status; see quorum --help", flag.Name)
		}
	}
	if found != nil && cmd.Name() == "run" {
		if next := cmp.Or(flagEquivalents[found[2]], flagEquivalents[found[1]]); next != "" {
			return exit.Usagef("%v; %s", err, next)
		}
	}
	if found != nil {
		if suggestion := closestFlag(cmd, strings.Trim(found[2], "-")); suggestion != "" {
			return exit.Usagef("%v; use --%s", err, suggestion)
		}
	}
	return exit.Usagef("%v; see %s --help", err, cmd.CommandPath())
}

// closestFlag returns the flag of which name is most likely a misspelling, or "".
func closestFlag(cmd *cobra.Command, name string) (suggestion string) {
	best := min(3, len(name)/2+1)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if d := machinestores.EditDistance(name, f.Name); d < best && !f.Hidden && !opposite(name, f.Name) {
			suggestion, best = f.Name, d
		}
	})
	return suggestion
}

// opposite reports whether one name is that of a minimum, and the other that of a maximum.
func opposite(a, b string) bool {
	return strings.HasPrefix(min(a, b), "max") && strings.HasPrefix(max(a, b), "min")
}

// unknownSubcommand returns the error for a subcommand that does not exist.
func unknownSubcommand(root *cobra.Command, name string) error {
	if equivalent := commandEquivalents[strings.ToLower(name)]; equivalent != "" {
		return exit.Usagef("unknown subcommand %q; use quorum %s", name, equivalent)
	}
	root.SuggestionsMinimumDistance = 2 // cobra applies this default only to its own messages
	if similar := root.SuggestionsFor(name); len(similar) > 0 {
		return exit.Usagef("unknown subcommand %q; see quorum --help, or did you mean %s?", name, strings.Join(similar, " or "))
	}
	return exit.Usagef("unknown subcommand %q; see quorum --help", name)
}
