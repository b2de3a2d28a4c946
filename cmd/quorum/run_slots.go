package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// explainFailure is like withCauses, but keeps the library's reason for contention on a semaphore. The
// votes of that error concern only one slot, and quorum force rejects the semaphore's key.
func (r *reporter) explainFailure(err error) error {
	op, ok := errors.AsType[*quorum.OpError](err)
	if !ok || r.slots == 0 || !errors.Is(op, quorum.ErrHeld) {
		return r.withCauses(err)
	}
	reason := op.Unwrap()[0] // the errors of the context and the stores follow it
	return &advisedError{
		&displayError{op, fmt.Sprintf("cannot lock %q: %v", op.Key, reason)},
		"allow more time with --wait, or " + r.slotHoldersAdvice(op.Key),
	}
}

// slotWaitReason describes a wait for a slot. It includes a holder and the queue position if e has them.
func (r *reporter) slotWaitReason(e quorum.Event) string {
	reason := fmt.Sprintf("all %d slots are in use", r.slots)
	heldBy := ", including one held by "
	if r.slots == 1 {
		reason, heldBy = "the only slot is in use", " by "
	}
	if e.Label != "" {
		reason += heldBy + view.Label(e.Label)
	}
	return reason + waitDetails(e) + "; " + r.slotHoldersAdvice(e.Key)
}

// slotHoldersAdvice names the command that shows the holder of each slot.
func (r *reporter) slotHoldersAdvice(key string) string {
	argument := quote(key)
	if strings.HasPrefix(key, "-") {
		argument = "-- " + argument
	}
	return fmt.Sprintf("run quorum status --slots %d %s to see the holders", r.slots, argument)
}
