package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/session"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// ChangeJSON is the --json output. Fields may be added but never removed or redefined.
type ChangeJSON struct {
	Stage   string             `json:"stage"`
	Stores  []ChangeStoreJSON  `json:"stores"`
	Holders []changeHolderJSON `json:"holders"` // those that have not followed the change
	// HoldersError is why Holders may lack some.
	HoldersError string `json:"holders_error,omitempty"`
}

type ChangeStoreJSON struct {
	Name  string `json:"name"`
	Set   string `json:"set"` // old, new, both
	Stage string `json:"stage"`
	layout.ErrorJSON
}

type changeHolderJSON struct {
	Key   string `json:"key"`
	Label string `json:"label"`
}

// storeStageText returns the stage of a store. An added store never serves the old set, so its
// record is the same at joining and at joined.
func storeStageText(report *quorum.ChangeReport, s quorum.ChangeStore) string {
	beforeJoined := report.Stage == quorum.ChangeOld || report.Stage == quorum.ChangeJoining
	switch {
	case s.Err != nil:
		return session.UnknownStage
	case !s.Old && s.Stage == quorum.ChangeJoined && beforeJoined:
		return quorum.ChangeJoining.String()
	}
	return s.Stage.String()
}

func setText(s quorum.ChangeStore) string {
	switch {
	case s.Old && s.New:
		return "both"
	case s.Old:
		return "old"
	}
	return "new"
}

// print shows the progress of the change and the next step.
func (c *setChange) print(ctx context.Context, report *quorum.ChangeReport) error {
	var holders []lockHolder
	var incomplete error
	if report.Stage >= quorum.ChangeJoining {
		holders, incomplete = c.affectedHolders(ctx, report)
	}
	if err := c.printStages(report, holders, incomplete); err != nil || c.asJSON {
		return err
	}
	if len(holders) > 0 {
		fmt.Fprintf(c.stdout, "\nholders that have not followed the change yet: %s\n", view.Printable(describeHolders(holders)))
	}
	if incomplete != nil {
		fmt.Fprintf(c.stdout, "\ncannot check whether all holders have followed the change: %s; quorum change apply waits for a complete list\n",
			view.Printable(incomplete.Error()))
	}
	_, err := fmt.Fprintln(c.stdout, "\nnext: "+view.Printable(nextStep(report)))
	return err
}

// printStages prints the stage of the change and of each store. Only the JSON includes the holders,
// and why they may be incomplete.
func (c *setChange) printStages(report *quorum.ChangeReport, holders []lockHolder, incomplete error) error {
	if c.asJSON {
		out := ChangeJSON{Stage: session.StageText(report), Stores: []ChangeStoreJSON{}, Holders: []changeHolderJSON{}, HoldersError: layout.ErrorText(incomplete)}
		for _, s := range report.Stores {
			out.Stores = append(out.Stores, ChangeStoreJSON{s.Name, setText(s), storeStageText(report, s), layout.NewErrorJSON(s.Err)})
		}
		for _, h := range holders {
			out.Holders = append(out.Holders, changeHolderJSON{h.key, h.label})
		}
		return layout.WriteJSON(c.stdout, out)
	}
	table := tabwriter.NewWriter(c.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "stage: %s\n\nSTORE\tSET\tSTAGE\n", session.StageText(report))
	for _, s := range report.Stores {
		stage := storeStageText(report, s)
		if failure.Of(s.Err) == failure.Mismatch {
			stage = "belongs to neither set"
		} else if s.Err != nil {
			stage = strings.Join(strings.Fields(view.RootCause(s.Name, s.Err)), " ")
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", view.Printable(s.Name), setText(s), view.Printable(stage))
	}
	return table.Flush()
}

// withCurrentStage fills in the stage of a step that failed before it had determined one, as an
// abandon does. It works even if ctx is canceled.
func (c *setChange) withCurrentStage(ctx context.Context, report *quorum.ChangeReport) *quorum.ChangeReport {
	if report.Stage != quorum.ChangeNone {
		return report
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), session.Scaled(session.CountTimeout, c.callLimit))
	defer cancel()
	current, err := c.stage(ctx)
	if err != nil {
		return report
	}
	return &quorum.ChangeReport{Stage: current.Stage, Stores: report.Stores}
}

// nextStep returns the operator's instructions for the current stage.
func nextStep(report *quorum.ChangeReport) string {
	var retired []string
	var silent, foreign, split bool
	for _, s := range report.Stores {
		split = split || (s.Err == nil && s.Stage == quorum.ChangeDone)
		silent = silent || s.Err != nil
		foreign = foreign || errors.Is(s.Err, quorum.ErrMismatch)
		if !s.New {
			retired = append(retired, s.Name)
		}
	}
	const replace = "replace the old configuration with the new one on every client"
	switch {
	case report.Stage != quorum.ChangeNone:
	case foreign:
		return "configure the same two sets as the other clients; to cancel a change that was started with a different new set, run quorum change abandon"
	case silent:
		return "start the unresponsive stores; if the change is done and the old stores are shut down, " + replace
	case split:
		return "both sets are in use, and their locks do not exclude each other: stop any clients that know only one set; " +
			"if the change has not been applied yet, as after quorum init on the new stores, then run quorum change apply"
	}
	switch report.Stage {
	case quorum.ChangeNone, quorum.ChangeOld:
		return "configure both sets on every client and run quorum change apply; or remove the new set from every client to keep the old one"
	case quorum.ChangeJoining:
		return "make sure that every client knows both sets, then run quorum change apply; or return to the old set with quorum change abandon"
	case quorum.ChangeJoined:
		return "run quorum change apply; until then, only clients that know both sets can acquire locks"
	case quorum.ChangeOpened:
		return "run quorum change apply to complete the change"
	}
	if len(retired) > 0 {
		return replace + ", then shut down " + strings.Join(retired, ", ")
	}
	return replace
}
