package cmdline

import (
	"cmp"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/shell"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// FlagError adds a suggestion to a flag parsing error.
func FlagError(cmd *cobra.Command, err error) error {
	if !cmd.HasParent() && cmd.Flags().NArg() > 0 { // the flag follows a word that is not a subcommand
		return UnknownSubcommand(cmd, cmd.Flags().Arg(0))
	}
	if words := cmd.Flags().Args(); cmd.Name() == "run" && len(words) > 1 { // the flag follows the key and a command
		return exit.Usagef("%v; put -- before the command: quorum run %s -- %s ...", err, shell.Quote(words[0]), shell.Quote(words[1:]...))
	}
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		name := cmp.Or(unknown.GetSpecifiedShortnames(), unknown.GetSpecifiedName()) // pflag reads -json as short flags
		if flag, _ := SubcommandFlag(cmd, "--"+name); flag != nil && !cmd.HasParent() {
			return exit.Usagef("--%s needs a subcommand, such as run or status; see quorum --help", flag.Name)
		}
		if suggestion := closestFlag(cmd, name); suggestion != "" {
			return exit.Usagef("%v; did you mean --%s?", err, suggestion)
		}
	}
	return exit.Usagef("%v; see %s --help", err, cmd.CommandPath())
}

// closestFlag returns the flag of which name is most likely a misspelling, or "".
func closestFlag(cmd *cobra.Command, name string) (suggestion string) {
	best := min(2, len(name)/2+1) // two edits would turn min into max
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if d := machinestores.EditDistance(name, f.Name); d < best && !f.Hidden {
			suggestion, best = f.Name, d
		}
	})
	return suggestion
}

// UnknownSubcommand returns the error for a subcommand that does not exist.
func UnknownSubcommand(root *cobra.Command, name string) error {
	root.SuggestionsMinimumDistance = 2 // cobra applies this default only to its own messages
	if similar := root.SuggestionsFor(name); len(similar) > 0 {
		return exit.Usagef("unknown subcommand %q; see quorum --help, or did you mean %s?", name, strings.Join(similar, " or "))
	}
	return exit.Usagef("unknown subcommand %q; see quorum --help", name)
}
