package acceptance

import (
	"bufio"
	"errors"
	"io"
	"net/url"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
)

// This file has the tests of stores that keep their data on the local machine. In each, request
// returns the request of a new owner for a key, with a TTL of MaxTTL.

// Reboot tests that a reboot ends all leases without a quarantine, and that tokens still increase.
// open returns a new store, and the same store after a reboot at the given wall time.
func Reboot(t *testing.T, request func(key string) quorum.Request, open func(t *testing.T, wall time.Time) (before quorum.Store, reboot func() Inspectable)) {
	for what, wall := range map[string]time.Time{
		"later":              time.Now().Add(time.Hour),
		"same time":          time.Now(),
		"clock reset":        time.Unix(0, 0),
		"clock years behind": time.Now().AddDate(-3, 0, 0),
	} {
		t.Run(what, func(t *testing.T) {
			before, reboot := open(t, wall)
			r := request("report")
			old := MustAcquire(t, before, r)
			after := reboot()
			if st, err := after.Inspect(t.Context(), r); err != nil || len(st.Holders) != 0 || st.Quarantine {
				t.Fatalf("Inspect after the reboot = %+v, %v; want no holder and no quarantine", st, err)
			}
			if _, err := after.Extend(t.Context(), r); !errors.Is(err, quorum.ErrNotHeld) {
				t.Fatalf("Extend of a lease from before the reboot = %v, want ErrNotHeld", err)
			}
			if g := MustAcquire(t, after, request("report")); g.Token <= old.Token || g.Previous != quorum.PreviousExpired {
				t.Errorf("token %d after %d, previous holder %v; want a higher token and a holder that expired with the reboot", g.Token, old.Token, g.Previous)
			}
			if other := MustAcquire(t, after, request("other")); other.Token <= old.Token {
				t.Errorf("the first token of a new key is %d, want more than %d", other.Token, old.Token)
			}
		})
	}
}

// WallClockSkew tests that a process whose wall clock is wrong sees a lease expire at the right
// time. open returns a new store that runs on now, and a function that opens it again with another
// wall clock.
func WallClockSkew(t *testing.T, request func(key string) quorum.Request, open func(t *testing.T, now *clock.Manual) (s quorum.Store, reopen func(wall func() time.Time) quorum.Store)) {
	for what, skew := range map[string]time.Duration{
		"three minutes ahead": 180 * time.Second, "three minutes behind": -180 * time.Second,
		"an hour behind": -time.Hour, "years ahead": 50_000 * time.Hour, "years behind": -200_000 * time.Hour,
	} {
		t.Run(what, func(t *testing.T) {
			now := &clock.Manual{}
			s, reopen := open(t, now)
			r := request("report")
			first := MustAcquire(t, s, r)
			skewed := reopen(func() time.Time { return time.Now().In(time.FixedZone("x", 3*3600)).Add(skew) })
			heldAfter := func(d time.Duration) {
				t.Helper()
				now.Advance(d)
				_, err := skewed.Acquire(t.Context(), request("report"))
				WantOutcome(t, err, quorum.OutcomeContended)
			}
			for range 29 {
				heldAfter(r.TTL / 30)
			}
			MustExtend(t, s, r)
			heldAfter(r.TTL - time.Microsecond)
			now.Advance(time.Microsecond)
			if g := MustAcquire(t, skewed, request("report")); g.Token <= first.Token {
				t.Errorf("token %d, want more than %d", g.Token, first.Token)
			}
		})
	}
}

// KillAfter reads lines of a key and a token from the output of cmd, kills cmd after line n, and
// waits for it to exit. Each token must exceed the key's entry in last, which it then replaces.
func KillAfter(t *testing.T, cmd *exec.Cmd, output io.Reader, n int, last map[string]int64) {
	t.Helper()
	lines := bufio.NewScanner(output)
	for i := 0; lines.Scan(); i++ {
		key, text, _ := strings.Cut(lines.Text(), " ")
		token, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			break // the kill truncated this line
		}
		if token <= last[key] {
			t.Fatalf("line %d of %d: token %d of key %s is not above %d", i, n, token, key, last[key])
		}
		last[key] = token
		if i == n {
			if err := cmd.Process.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	_ = cmd.Wait()
}

// LocalDSNs opens each DSN in errs, with the name "host" unless it has parameters. A DSN must fail
// with an error that contains its entry or, if that is empty, open a store for which pathOf returns path.
func LocalDSNs(t *testing.T, o quorum.Opener, path string, pathOf func(quorum.Store) string, errs map[string]string) {
	t.Helper()
	for dsn, want := range errs {
		u, err := url.Parse(dsn)
		if err != nil {
			t.Fatal(err)
		}
		if u.RawQuery == "" {
			u.RawQuery = "name=host"
		}
		s, err := o.Open(t.Context(), u)
		if want != "" {
			if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want ErrInvalidOption that contains %q", dsn, err, want)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: %v", dsn, err)
			continue
		}
		if got := pathOf(s); got != path || s.Name() != "host" {
			t.Errorf("%s: store %s in %s, want host in %s", dsn, s.Name(), got, path)
		}
		if err := s.(io.Closer).Close(); err != nil {
			t.Error(err)
		}
	}
}
