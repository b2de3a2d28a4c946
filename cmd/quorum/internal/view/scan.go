package view

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
	"github.com/quorumlock/quorum/internal/engine/fanout"
)

// Scan is a listing that knows whether the caller's own limits made it incomplete.
type Scan struct {
	*quorum.Listing
	Truncated bool // it reached the maximum number of keys
	TimedOut  bool // it reached the deadline of its context

	timeout time.Duration
}

// List calls [quorum.Locker.List], and waits for every store.
func List(ctx context.Context, locker *quorum.Locker, maxKeys int) (*Scan, error) {
	deadline, _ := ctx.Deadline()
	scan := &Scan{timeout: time.Until(deadline).Round(100 * time.Millisecond)}
	var err error
	if scan.Listing, err = locker.List(fanout.Exhaustive(ctx), maxKeys); err != nil {
		return nil, err
	}
	if !scan.Complete {
		scan.TimedOut = Expired(ctx)
		scan.Truncated = !scan.TimedOut && maxKeys > 0 && len(scan.Names) >= maxKeys
	}
	return scan, nil
}

// Expired reports whether the deadline of ctx has passed. A connection with the same deadline can fail
// before ctx.Err reports it.
func Expired(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && !time.Now().Before(deadline)
}

// Gap explains why locks may be missing from the listing. It is empty if none is.
func (s *Scan) Gap() string {
	switch {
	case s.Complete:
		return ""
	case s.Truncated:
		return fmt.Sprintf("the listing stopped after %d keys", len(s.Names))
	case s.TimedOut:
		return s.timeoutText()
	}
	var causes []string
	stores := map[string][]string{} // by cause
	for _, store := range s.Stores {
		cause := "quarantined"
		if store.Err != nil {
			cause = Printable(RootCause(store.Name, store.Err))
		} else if Votes(store) {
			continue
		}
		if stores[cause] == nil {
			causes = append(causes, cause)
		}
		stores[cause] = append(stores[cause], store.Name)
	}
	if len(causes) == 0 {
		return "too few stores reported the holders of a listed key"
	}
	for i, cause := range causes {
		causes[i] = strings.Join(stores[cause], ", ") + ": " + cause
	}
	return strings.Join(causes, "; ")
}

func (s *Scan) timeoutText() string {
	var unfinished []string
	for _, store := range s.Stores {
		if failure.Of(store.Err) == failure.Timeout {
			unfinished = append(unfinished, store.Name)
		}
	}
	if len(unfinished) == 0 {
		return "the listing timed out after " + Time(s.timeout)
	}
	return fmt.Sprintf("listing the keys of %s timed out after %s", strings.Join(unfinished, ", "), Time(s.timeout))
}

// gapOrOutage is Gap for output that already describes each store. canLock is whether a quorum is available.
func (s *Scan) gapOrOutage(canLock bool) string {
	switch {
	case !canLock:
		return "too few stores are available"
	case s.TimedOut:
		return s.Gap() + "; run quorum list with a longer --wait"
	}
	return s.Gap()
}
