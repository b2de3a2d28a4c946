package session

import (
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Flags selects the stores of a subcommand. During a membership change, the new set comes
// from next or else from the configuration.
type Flags struct {
	storeset.Flags
	NewSet    storeset.Flags
	CallLimit time.Duration // 0 selects the default
	TTL       time.Duration // of the subcommand's leases; 0 selects MaxTTL
	// ShowsUnguarded means that the output of the subcommand has the warning about throwaway stores.
	ShowsUnguarded bool
}

// Register adds the flags that select stores, and --call-limit. names are further flags that
// default to the setting of the same name.
func (f *Flags) Register(cmd *cobra.Command, names ...string) {
	cmd.Flags().DurationVar(&f.CallLimit, "call-limit", 0, "timeout of each call to a store, including connecting (default: 1s, or less for a short TTL)")
	f.Flags.Register(cmd, append(names, "call-limit")...)
}

// RegisterNext adds the flags that name the new set.
func (f *Flags) RegisterNext(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringArrayVar(&f.NewSet.Stores, "new-store", nil, "DSN of a store in the new set during a membership change; repeatable")
	flags.StringVar(&f.NewSet.File, "new-stores-file", "", "file with the DSNs of the new set, one per line; empty means no change")
	flags.DurationVar(&f.NewSet.MaxTTL, "new-max-ttl", 0, "--max-ttl of the new set (default: same as the old set)")
}

// ReadsStandardInput reports whether one of the configuration files is standard input.
func (f *Flags) ReadsStandardInput() bool {
	return f.readsAny("/dev/stdin", "/dev/fd/0", "/proc/self/fd/0")
}

// ReadsHolderPipes reports whether one of the configuration files is a descriptor that quorum hold
// uses to communicate with quorum run. Reading that descriptor would block forever.
func (f *Flags) ReadsHolderPipes() bool {
	return f.readsAny("/dev/fd/3", "/dev/fd/4", "/proc/self/fd/3", "/proc/self/fd/4")
}

func (f *Flags) readsAny(paths ...string) bool {
	return slices.ContainsFunc([]string{f.File, f.NewSet.File, f.Config}, func(path string) bool {
		return slices.Contains(paths, filepath.Clean(path))
	})
}

// callsPerOperation is the ratio of the default ReleaseLimit to the default CallLimit.
const callsPerOperation = core.DefaultReleaseLimit / core.MaxDefaultCallLimit

// callOptions returns the options for --call-limit. ReleaseLimit bounds operations that consist
// of several calls, so it grows in proportion unless it is configured.
func (f *Flags) callOptions() ([]quorum.Option, error) {
	if f.CallLimit < 0 || f.CallLimit > f.MaxTTL {
		return nil, f.Explain(exit.Usagef("--call-limit %v: must be between 0 and --max-ttl (%v)", f.CallLimit, f.MaxTTL))
	}
	settings, err := f.Settings()
	if err != nil {
		return nil, err
	}
	options := []quorum.Option{quorum.CallLimit(f.CallLimit)}
	if f.CallLimit > core.MaxDefaultCallLimit && settings.From("release_limit") == "" {
		options = append(options, quorum.ReleaseLimit(callsPerOperation*f.CallLimit))
	}
	return options, nil
}

// Scaled extends a timeout that assumes calls of at most one second to a longer call limit.
func Scaled(timeout, callLimit time.Duration) time.Duration {
	return max(timeout, time.Duration(timeout.Seconds()*float64(callLimit)))
}

// CheckKey rejects a key with surrounding whitespace, byte order marks or quotes. Environment
// files and editors may add these on only some machines, which would then lock different keys.
func CheckKey(key string) error {
	if key == "" {
		return exit.Usagef("the key is empty; check for an unset shell variable")
	}
	plain := strings.TrimFunc(key, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
	cause := "leading or trailing whitespace or invisible characters"
	switch {
	case plain != key && strings.Trim(key, "\r") == plain:
		cause = "a stray carriage return (possibly from a file with Windows line endings)"
	case plain == key && isQuoted(key):
		plain, cause = key[1:len(key)-1], "surrounding quotation marks (possibly from an environment file)"
	case plain == key:
		return nil
	}
	return exit.Usagef("the key %+q has %s, so it would be a different lock from %+q", key, cause, plain)
}

// isQuoted reports whether text begins and ends with the same quotation mark.
func isQuoted(text string) bool {
	return len(text) > 1 && strings.ContainsRune(`"'`, rune(text[0])) && text[0] == text[len(text)-1]
}
