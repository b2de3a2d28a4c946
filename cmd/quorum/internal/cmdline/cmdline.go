// Package cmdline lets flags precede the subcommand, and suggests corrections of a mistyped command line.
package cmdline

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/quorumlock/quorum/cmd/quorum/internal/scenario"
)

// SubcommandFirst moves the subcommand in front of the flags that precede it. Cobra assumes that
// such a flag has a value, and so would take the subcommand in "--try run" for that value.
func SubcommandFirst(root *cobra.Command, args []string) []string {
	known := true // otherwise a word may be the value of an unknown flag
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		if strings.HasPrefix(args[i], "-") {
			flag, hasValue := SubcommandFlag(root, args[i])
			if flag != nil && flag.NoOptDefVal == "" && !hasValue {
				i++
			}
			known = known && flag != nil
		} else if known || slices.ContainsFunc(root.Commands(), func(sub *cobra.Command) bool { return sub.Name() == args[i] }) {
			return slices.Concat(args[i:i+1], args[:i], args[i+1:])
		}
	}
	return args
}

// SubcommandFlag returns the flag of any subcommand that arg names, or nil, and whether arg
// includes the value.
func SubcommandFlag(root *cobra.Command, arg string) (flag *pflag.Flag, hasValue bool) {
	for _, sub := range root.Commands() {
		if name, long := strings.CutPrefix(arg, "--"); long {
			name, _, hasValue = strings.Cut(name, "=")
			flag = sub.Flags().Lookup(name)
		} else if len(arg) > 1 {
			flag, hasValue = sub.Flags().ShorthandLookup(arg[1:2]), len(arg) > 2
		}
		if flag != nil {
			break
		}
	}
	return flag, hasValue
}

// RefineFlags adds the help and completion that flags of the same kind share in cmd and its
// subcommands.
func RefineFlags(cmd *cobra.Command) {
	cmd.InitDefaultHelpFlag()
	cmd.InitDefaultVersionFlag()
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			f.Value = struct{ pflag.Value }{f.Value} // hides IsBoolFlag, for which the help would add [=true|false]
		}
		if f.Name == "order" {
			orders := strings.Split(strings.Replace(scenario.OrderNames, " or ", ", ", 1), ", ")
			_ = cmd.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(orders, cobra.ShellCompDirectiveNoFileComp)) // the flag exists
		}
	})
	for _, sub := range cmd.Commands() {
		RefineFlags(sub)
	}
}
