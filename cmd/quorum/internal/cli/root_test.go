package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/quorumlock/quorum/cmd/quorum/internal/cmdline"
	"github.com/spf13/cobra"
)

// SubcommandFirst skips flags before it knows the subcommand.
func TestSubcommandsAgreeOnWhichFlagsTakeAValue(t *testing.T) {
	root := NewRoot()
	for _, sub := range root.Commands() {
		sub.Flags().VisitAll(func(f *pflag.Flag) {
			if first, _ := cmdline.SubcommandFlag(root, "--"+f.Name); (first.NoOptDefVal == "") != (f.NoOptDefVal == "") {
				t.Errorf("--%s of quorum %s differs from that of another subcommand", f.Name, sub.Name())
			}
		})
	}
}

func TestHelpFits80Columns(t *testing.T) {
	for commands := []*cobra.Command{NewRoot()}; len(commands) > 0; commands = append(commands[1:], commands[0].Commands()...) {
		if strings.HasPrefix(commands[0].CommandPath(), "quorum completion") { // the text is cobra's
			continue
		}
		if wide := regexp.MustCompile(`.{81,}`).FindString(commands[0].Long + "\n" + commands[0].UsageString()); wide != "" {
			t.Errorf("%s: %q", commands[0].CommandPath(), wide)
		}
	}
}

func TestHelpShowsNoEmptyDefault(t *testing.T) {
	for _, cmd := range NewRoot().Commands() {
		if usage := cmd.Flags().FlagUsages(); strings.Contains(usage, "(default )") || strings.Contains(usage, "(default 0s)") || strings.Contains(usage, "false") {
			t.Errorf("the help of quorum %s shows an empty default or [=true|false]:\n%s", cmd.Name(), usage)
		}
	}
}
