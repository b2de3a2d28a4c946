package main

import (
	"cmp"
	"regexp"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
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
	"ls": "list", "show": "status", "unlock": "release", "break": "force",
	"lock": "run", "exec": "run", "setup": "init",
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
	if text, _, bad := strings.Cut(err.Error(), ": time: "); bad {
		return exit.Usagef("%s: expected a duration with a unit, such as 30s or 1m30s", text)
	}
	if text, _, bad := strings.Cut(err.Error(), ": strconv."); bad {
		return exit.Usagef("%s: expected a number", text)
	}
	return exit.Usagef("%v; see %s --help", err, cmd.CommandPath())
}

// closestFlag returns the flag most similar to an unknown name, or "".
func closestFlag(cmd *cobra.Command, name string) (suggestion string) {
	best := min(3, len(name)/2+1)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if d := editDistance(name, f.Name); d < best && !f.Hidden {
			suggestion, best = f.Name, d
		}
	})
	return suggestion
}

// editDistance returns the Levenshtein distance between a and b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			change := diagonal
			if a[i] != b[j] {
				change++
			}
			diagonal, row[j+1] = row[j+1], min(change, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

// unknownSubcommand returns the error for a subcommand that does not exist.
func unknownSubcommand(root *cobra.Command, name string) error {
	suggestion := commandEquivalents[name]
	if similar := root.SuggestionsFor(name); suggestion == "" && len(similar) > 0 {
		suggestion = similar[0]
	}
	if suggestion != "" {
		return exit.Usagef("unknown subcommand %q; use quorum %s", name, suggestion)
	}
	return exit.Usagef("unknown subcommand %q; see quorum --help", name)
}
