//go:build linux

package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/stores/memstore"
)

// These are typical usage errors of new users.
func TestCommonUsageErrorsSuggestCorrections(t *testing.T) {
	set := stores(t)
	for _, c := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"run", "deploy", "ssh", "web1", "stop; migrate"}, exit.Usage, "quorum run deploy -- ssh web1 'stop; migrate'"},
		{[]string{"run", "deploy", "echo", "a\nb"}, exit.Usage, `quorum run deploy -- echo $'a\012b'`},
		{[]string{"run", "backup", "tar", "c", "/etc"}, exit.Usage, "put -- before the command: quorum run backup -- tar c /etc"},
		{[]string{"run", "", "--", "true"}, exit.Usage, "the key is empty"},
		{[]string{"run", "--shard", "k", "--", "true"}, exit.Usage, "use --shared"},
		{[]string{"status", "-json"}, exit.Usage, "use --json"},
		{[]string{"status", "--colour"}, exit.Usage, "see quorum status --help"},
		{[]string{"run", "k", "--", "cd", "/tmp"}, 127, "quorum run KEY -- sh -c 'LINE'"},
		{[]string{"run", "k", "--", "A=1", "env"}, 127, "quorum run KEY -- sh -c 'LINE'"},
		{[]string{"run", "--stores-file", "redis://h:1", "k", "--", "true"}, exit.Usage, "use --store redis://h:1"},
		{[]string{"run", "--config", "/etc/hosts", "k", "--", "true"}, exit.Usage, "use --stores-file /etc/hosts"},
		{[]string{"init", "--forgotten", "x"}, exit.Usage, "run quorum status to list the store names"},
	} {
		t.Run(fmt.Sprint(c.args), func(t *testing.T) { run(t, set, c.args...).expect(c.code).output(c.want) })
	}
}

// Flags of flock, consul lock and similar tools produce suggestions.
func TestUsageErrorsSuggestEquivalentFlags(t *testing.T) {
	for args, want := range map[string]string{
		"--no-wait":        "unknown flag: --no-wait; use --try",
		"--timeout=5s":     "unknown flag: --timeout; use --wait",
		"-timeout=5s":      "unknown shorthand flag: 't' in -timeout=5s; use --wait",
		"-w 1":             "unknown shorthand flag: 'w' in -w; use --wait",
		"-n":               "unknown shorthand flag: 'n' in -n; use --try, or --slots to allow multiple holders",
		"-xn":              "unknown shorthand flag: 'x' in -xn; omit it: locks are exclusive by default",
		"-name=x":          "unknown shorthand flag: 'n' in -name=x; use --label",
		"-child-exit-code": "unknown shorthand flag: 'c' in -child-exit-code; omit it: quorum always behaves this way",
		"--nonsense":       "unknown flag: --nonsense; see quorum run --help",
		"--wait 10":        `invalid argument "10" for "--wait" flag: must be a duration like "30s" or "5m"; see quorum run --help`,
		"--ttl 0s":         "--ttl 0s: must be positive and at most --max-ttl (1m0s)",
		"--order x":        `--order "x": must be one of quorum-at-once, first-then-rest, all-at-once or in-order`,
	} {
		line := append(append([]string{"run"}, strings.Fields(args)...), "key", "--", "true")
		if got := run(t, "", line...).expect(exit.Usage).stderr.String(); got != "quorum: "+want+"\n" {
			t.Errorf("%v: %q, want %q", args, got, want)
		}
	}
	for name, want := range map[string]string{
		"ls": "use quorum list", "unlock": "use quorum release", "stauts": "did you mean status?", "dance": "see quorum --help",
	} {
		if got := run(t, "", name).expect(exit.Usage).stderr.String(); !strings.Contains(got, want) {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	if got := run(t, stores(t), "run", "key", "--", "echo a && echo b").expect(exit.NotFound).stderr.String(); !strings.Contains(got, "sh -c") {
		t.Errorf("the error for a shell command line does not suggest sh -c: %q", got)
	}
	run(t, stores(t), "run", "--order", "first then rest", "key", "--", "true").expect(0)
}

func TestUsageErrorsNameTheCauseAndNothingUnrelated(t *testing.T) {
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"man"}, "see quorum --help"},
		{[]string{"rnu"}, "did you mean run?"},
		{[]string{"STAT"}, "did you mean status?"},
		{[]string{"acquire", "--min-hold", "1s", "k"}, "see quorum acquire --help"},
		{[]string{"status", "--min-ttl", "1s"}, "see quorum status --help"},
		{[]string{"run", "deploy", "ls", "a b", "-n"}, "quorum run deploy -- ls 'a b' ..."},
		{[]string{"run", "deploy", "ls", "-n"}, "put -- before the command: quorum run deploy -- ls ..."},
		{[]string{"run", "--label", "a\nb", "k", "--", "true"}, `"--label" flag: must not contain line breaks`},
		{[]string{"force", "--label", strings.Repeat("x", 201), "k"}, `"--label" flag: must be at most 200 bytes`},
		{append([]string{"config"}, slices.Repeat([]string{"--store=local"}, 17)...), "--store: 17 stores specified, but the maximum is 16"},
	} {
		if code, _, errs := call(t, c.args...); code != exit.Usage || !strings.Contains(errs, c.want) {
			t.Errorf("%q: exit code %d, %q; want %q", c.args, code, errs, c.want)
		}
	}
}

func TestLabelFlagAcceptsTheSameLabelsAsTheLibrary(t *testing.T) {
	for _, label := range []string{"", "é ü", "a\tb", "\xff", "\u0085", strings.Repeat("x", labelLimit), strings.Repeat("x", labelLimit+1)} {
		_, want := quorum.New(memstore.New("a"), quorum.Label(label))
		if got := checkLabel(label); (got == nil) != (want == nil) {
			t.Errorf("checkLabel(%q) = %v, but the library returns %v", label, got, want)
		}
	}
}

func TestShellCompletionIsListedAndOffersValues(t *testing.T) {
	for args, want := range map[string]string{
		"--help": "\n  completion ", "__complete run --order a": "\nall-at-once\nin-order\n", "__complete sim explain c": "\nclient-pause\n",
	} {
		if code, out, _ := call(t, strings.Fields(args)...); code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: exit code %d, want %q in:\n%s", args, code, want, out)
		}
	}
}

func TestUnlockingByKeyLeadsToForce(t *testing.T) {
	t.Parallel()
	set := stores(t)
	run(t, set, "unlock", "key").expect(exit.Usage).mentions("quorum release HANDLE", "quorum force KEY")
	run(t, set, "release", "key").expect(exit.Usage).mentions("not the key", "quorum force KEY")
	if r := run(t, set, "held", "key").expect(exit.Usage); strings.Contains(r.stderr.String(), "force") {
		t.Errorf("a command that only reads advises an eviction: %s", r.stderr)
	}
}
