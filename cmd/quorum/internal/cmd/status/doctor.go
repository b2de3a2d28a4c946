package status

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
	"github.com/quorumlock/quorum/internal/engine/delay"
	"github.com/quorumlock/quorum/internal/engine/display"
	"github.com/quorumlock/quorum/internal/protocol/core"
)

func NewDoctor() *cobra.Command {
	stores := session.Flags{ShowsUnguarded: true}
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "doctor [flags]",
		Short: "Diagnose server settings, latency and clock drift",
		Long: `Examine the stores for two seconds and report problems, most severe first:
stores that cannot vote or reject writes, unsafe server settings, high latency,
clock drift relative to this machine, and missing permissions to read, write or
list locks. It also says whether --once jobs can be recorded, which does not
affect the exit code if the stores only lack persistence.

Stores with throwaway=true always get a warning, and thus exit code 70.

A finding about latency or clocks is reported only if a second examination has
one too. Writes are tested with a reserved key, and only in stores that are
already in use.

doctor first creates or upgrades the tables of PostgreSQL and MySQL stores, so
do not run it during a restore.

Exit codes:
  0    no problems
  64   usage error
  69   too few stores are available for locks or for --once jobs
  70   other problems
  78   store configuration mismatch`,
		Args: exit.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return diagnose(cmd.Context(), &stores, asJSON, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	stores.Register(cmd)
	stores.RegisterNext(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// severity orders findings, most severe first.
type severity int

const (
	problem severity = iota
	warning
	healthy
)

func (s severity) String() string { return [...]string{"problem", "warning", "ok"}[s] }

// finding is a line of quorum doctor.
type finding struct {
	severity severity
	store    string       // empty if the finding concerns the whole set
	text     string       // what was found, and what to do next
	kind     failure.Kind // empty unless the finding is a failure of the store
	measured bool         // it is derived from response times
}

const (
	sampleCount    = 20
	sampleInterval = 100 * time.Millisecond
	samplingLimit  = sampleCount * sampleInterval // limits sampling if a hung server slows down each sample
	addressTimeout = 5 * time.Second              // slow connections only reduce the number that are compared
)

func diagnose(ctx context.Context, stores *session.Flags, asJSON bool, stdout, stderr io.Writer) error {
	s, err := session.Open(ctx, stores, stderr)
	if err != nil {
		return err
	}
	defer s.Shutdown(ctx)
	setUpStores(ctx, s, stderr)
	s.Reporter.ShowsLoss.Store(true)
	findings, last, err := examine(ctx, s, stderr)
	if err == nil && slices.ContainsFunc(findings, func(f finding) bool { return f.measured && f.severity != healthy }) {
		// One stall of this machine looks like a slow store. New connections repeat the cost of connecting.
		var second *session.Session
		if second, err = session.Open(ctx, stores, io.Discard); err == nil {
			defer second.Shutdown(ctx)
			findings, last, err = examine(ctx, second, stderr)
		}
	}
	if err != nil {
		return err
	}
	if asJSON {
		err = printDiagnosisJSON(stdout, findings)
	} else {
		err = printDiagnosis(stdout, findings)
	}
	switch {
	case err != nil:
		return err
	case last.Spare < 0:
		return unknownStatusError(ctx, s, last, stderr)
	case findings[0].severity != healthy:
		return exit.Silent(exit.Failed)
	}
	return nil
}

// examine samples the stores, and returns the findings, most severe first, and the last status.
func examine(ctx context.Context, s *session.Session, stderr io.Writer) (findings []finding, last *quorum.Status, err error) {
	members := s.Store.Members()
	samples := make([][]sample, len(members))
	start := time.Now()
	for i := range sampleCount {
		if i > 2 && time.Since(start) > samplingLimit {
			break
		}
		if i > 0 && !delay.Sleep(ctx, sampleInterval) {
			return nil, nil, ctx.Err()
		}
		began := time.Now()
		if last, err = s.Inspect(ctx, "quorum"); err != nil { // the key is irrelevant
			return nil, nil, err
		}
		for k, store := range last.Stores {
			if store.Err == nil {
				samples[k] = append(samples[k], sample{
					took: store.Took, local: began.Add(store.Took / 2), server: store.State.Time, uncertainty: store.State.Uncertainty,
				})
			}
		}
	}
	timeout := session.Scaled(session.ScanTimeout, s.CallLimit)
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	list, err := session.ListWithProgress(limited, s.Locker, 1, stderr)
	if err != nil {
		return nil, nil, err
	}
	expired := view.Expired(limited)
	findings = []finding{votingFinding(last)}
	if session.IsThrowaway(s.Store) {
		findings = append(findings, finding{severity: warning, text: display.Unguarded})
	}
	// A possible loss does not affect the exit code, because a clean restart looks the same, and no repair would remove it.
	if text := cmp.Or(view.LossText(last), view.EmptyText(last)); text != "" {
		findings = append(findings, finding{severity: healthy, text: text})
	}
	findings = append(findings, durabilityFindings(last, members)...)
	if text := unfinishedChangeNote(ctx, s); text != "" {
		findings = append(findings, finding{severity: warning, text: text})
	}
	for k, store := range last.Stores {
		listed := list.Stores[k].Err
		if expired && failure.Of(listed) == failure.Timeout {
			listed = session.WithText(listed, "timed out after "+view.Time(timeout)+"; "+session.ScanTimeoutAdvice)
		}
		findings = append(findings, storeFindings(last, store, members[k], samples[k], listed)...)
		if text := addressProblem(ctx, s, members[k], samples[k]); text != "" {
			findings = append(findings, finding{severity: problem, store: store.Name, text: text})
		}
		if text := handoverHint(ctx, s, store, members[k]); text != "" {
			findings = append(findings, hintFinding(store.Name, text))
		}
	}
	findings = append(findings, ttlFindings(members, samples, cmp.Or(s.CallLimit, core.MaxDefaultCallLimit))...)
	slices.SortStableFunc(findings, func(a, b finding) int { return cmp.Compare(a.severity, b.severity) })
	return findings, last, nil
}

// durabilityFindings says whether jobs can be recorded. A deployment that uses only locks needs no persistence, so
// that does not affect the exit code.
func durabilityFindings(status *quorum.Status, members []quorum.Store) (all []finding) {
	for _, m := range members {
		if s, ok := quorum.As[persistenceHider](m); ok && s.HidesPersistence() {
			all = append(all, hintFinding(m.Name(), "cannot tell whether a crash would lose lock values and repeat --once jobs, because the server "+
				"hides its persistence settings; both are allowed, so check that the server writes every change to disk"))
		}
	}
	switch {
	case status.VolatileErr != nil:
		cause := strings.TrimPrefix(status.VolatileErr.Error(), quorum.ErrUnsupported.Error()+": ")
		return append(all, hintFinding("", "plain locks need no persistence, but --once jobs and lock values are rejected, because "+view.Printable(cause)))
	case status.Durable && status.Spare >= 0 && len(all) == 0:
		return []finding{{severity: healthy, text: "--once jobs and lock values can be recorded"}}
	}
	return all
}

// persistenceHider is a store whose server can hide its persistence settings.
type persistenceHider interface{ HidesPersistence() bool }

// setupHinter is a store that suggests optional improvements to its setup.
type setupHinter interface {
	// Hints returns the suggestions. One that [quorum.Adviser] also returns is not a warning.
	Hints() []string
}

// handoverHinter is a store that can test whether it passes a released lock to a waiter quickly.
type handoverHinter interface {
	// HandoverHint returns why the handover is slower than it could be, or "". It may query the server.
	HandoverHint(ctx context.Context) string
}

// addressChecker is a store that can test whether its address leads to several servers.
type addressChecker interface {
	// AddressProblem returns the problem and its remedy, or "". It opens several connections in turn.
	AddressProblem(ctx context.Context) string
}

// addressProblem tests the address of a store that has responded to at least one sample.
func addressProblem(ctx context.Context, s *session.Session, store quorum.Store, samples []sample) string {
	checker, ok := quorum.As[addressChecker](store)
	if !ok || len(samples) == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, addressTimeout)
	defer cancel()
	return checker.AddressProblem(ctx)
}

// hintFinding suggests an optional improvement, which does not affect the exit code.
func hintFinding(store, text string) finding {
	return finding{severity: healthy, store: store, text: "hint: " + text}
}

// handoverHint returns why a working store lacks the fast handover, or "".
func handoverHint(ctx context.Context, s *session.Session, status quorum.StoreStatus, store quorum.Store) string {
	hinter, ok := quorum.As[handoverHinter](store)
	if !ok || status.Err != nil || status.ProbeErr != nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.CallLimit, core.MaxDefaultCallLimit))
	defer cancel()
	return hinter.HandoverHint(ctx)
}

func votingFinding(status *quorum.Status) finding {
	f, spare := finding{severity: healthy, text: "quorum available"}, view.Spare(status)
	switch {
	case status.LocksOnly:
		return finding{severity: problem, text: spare}
	case status.Spare < 0:
		return finding{severity: problem, text: "quorum unavailable: too few voting stores"}
	case status.Spare == 0 && slices.ContainsFunc(status.Stores, func(s quorum.StoreStatus) bool { return !view.Votes(s) || s.ValuesErr != nil }):
		f.severity = warning // unlike a set that has no redundancy by design
	}
	if spare != "" {
		f.text += "; " + spare
	}
	return f
}

// storeFindings returns the findings for one store of a set. listed is the error from listing its keys.
func storeFindings(set *quorum.Status, status quorum.StoreStatus, store quorum.Store, samples []sample, listed error) (all []finding) {
	add := func(s severity, format string, args ...any) {
		all = append(all, finding{severity: s, store: status.Name, text: fmt.Sprintf(format, args...)})
	}
	switch {
	case status.Err != nil:
		all = append(all, finding{severity: problem, store: status.Name, text: view.DescribeStore(set, status), kind: view.KindOf(status)})
	case !view.Votes(status):
		all = append(all, finding{severity: warning, store: status.Name, text: view.DescribeStore(set, status), kind: view.KindOf(status)})
	case status.ValuesErr != nil:
		all = append(all, finding{severity: warning, store: status.Name, text: view.ValuesText(status), kind: failure.Of(status.ValuesErr)})
	}
	if status.ProbeErr != nil {
		add(warning, "cannot test whether the store accepts writes: %s", view.RootCause(status.Name, status.ProbeErr))
	}
	var hints []string
	if hinter, ok := quorum.As[setupHinter](store); ok {
		hints = hinter.Hints()
	}
	if adviser, ok := quorum.As[quorum.Adviser](store); ok {
		for _, text := range adviser.Advice() {
			if !slices.Contains(hints, text) { // a hint does not change the exit code
				add(warning, "%s", text)
			}
		}
	}
	for _, text := range hints {
		all = append(all, hintFinding(status.Name, text))
	}
	if status.Err == nil && listed != nil {
		text := "cannot list keys, so quorum list may be incomplete: " + view.RootCause(status.Name, listed)
		all = append(all, finding{severity: warning, store: status.Name, text: text, kind: failure.Of(listed)})
	}
	return append(all, timingFindings(status.Name, samples)...)
}

func printDiagnosis(w io.Writer, findings []finding) error {
	for _, f := range findings {
		where := ""
		if f.store != "" {
			where = "store " + f.store + ": "
		}
		if err := layout.Paragraph(w, fmt.Sprintf("%-7s  ", f.severity), where+f.text); err != nil {
			return err
		}
	}
	return nil
}

// FindingJSON is an element of the --json output, which is sorted most severe first. Fields may be
// added but never removed or redefined.
type FindingJSON struct {
	Severity string       `json:"severity"` // problem, warning, ok
	Store    string       `json:"store,omitempty"`
	Text     string       `json:"text"`
	Kind     failure.Kind `json:"error_kind,omitempty"`
}

func printDiagnosisJSON(w io.Writer, findings []finding) error {
	out := []FindingJSON{}
	for _, f := range findings {
		out = append(out, FindingJSON{f.severity.String(), f.store, f.text, f.kind})
	}
	return layout.WriteJSON(w, out)
}
