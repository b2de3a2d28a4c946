package simpage

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// Text writes the configuration, followed by one line per event. The violations must come from the
// same run.
func Text(out io.Writer, t *sim.Trace, violations []sim.Violation) error {
	w := newDescriber(t, violations)
	b := bufio.NewWriter(out)
	c := &t.Config
	fmt.Fprintf(b, "# %s with a quorum of %d; %s; request order: %v\n", count(c.Stores, "store"), c.Rule.Need(), count(c.Clients, "client"), c.Order)
	fmt.Fprintf(b, "# TTL %v, MaxTTL %v, renewed every %v; drift allowance %g%% plus %v\n",
		c.TTL, c.MaxTTL, c.RenewEvery, float64(c.DriftPPM)/10_000, c.DriftFixed)
	for line := range strings.Lines(Plan(t)) {
		fmt.Fprintf(b, "# %s", line)
	}
	if !c.IsRedlock() {
		fmt.Fprintf(b, "# tokens are relative to %d x 2^26; n:m means n x 2^26 + m\n", w.step)
	}
	for i := range t.Events {
		e := &t.Events[i]
		if !endsInstantFault(t, e) {
			fmt.Fprintf(b, "%11.6f  %s\n", e.At.Seconds(), w.event(e))
		}
	}
	return b.Flush()
}

// Plan describes the network and the faults of a run, one per line, with the names of the trace.
func Plan(t *sim.Trace) string {
	var b strings.Builder
	b.WriteString(sim.Plan{Noise: t.Plan.Noise}.String())
	for i := range t.Plan.Faults {
		f := &t.Plan.Faults[i]
		fmt.Fprintf(&b, "at %v: %s\n", f.At, faultText(t, f))
	}
	return b.String()
}

// endsInstantFault reports whether an event is the end of a fault without a duration, such as a
// jump of a clock.
func endsInstantFault(t *sim.Trace, e *sim.Event) bool {
	return e.What == sim.FaultOff && t.Plan.Faults[e.Fault].For == 0
}

// count returns a number with its noun, such as "1 store".
func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.Itoa(n) + " " + noun
}

// describer describes the events of a trace in sentences.
type describer struct {
	trace      *sim.Trace
	violations []Violation
	step       int64 // the lowest step in the trace; tokens are shown relative to it
	verbs      map[uint64]string

	expiredGrants, blockedByQuarantine, tokenJumps map[*sim.Event]bool
}

func newDescriber(t *sim.Trace, violations []sim.Violation) *describer {
	w := &describer{trace: t, step: -1, verbs: map[uint64]string{}}
	for _, v := range violations {
		w.violations = append(w.violations, Violation{Check: v.Checker.String(), At: v.At, Text: v.Text})
	}
	w.expiredGrants = expiredGrants(t)
	w.blockedByQuarantine = blockedByQuarantine(t)
	w.tokenJumps = tokenJumps(t)
	for i := range t.Events {
		e := &t.Events[i]
		if s := e.Token >> core.StepBits; e.Token > 0 && (w.step < 0 || s < w.step) {
			w.step = s
		}
		if e.What == sim.Sent {
			w.verbs[e.Msg] = verb(e)
		}
	}
	return w
}

// token formats a token as its offset within its step, such as 7. Tokens of later steps are
// prefixed with the distance from the lowest step, such as 1:3.
func (w *describer) token(token int64) string {
	number := strconv.FormatInt(token&(1<<core.StepBits-1), 10)
	if steps := token>>core.StepBits - w.step; steps != 0 {
		return strconv.FormatInt(steps, 10) + ":" + number
	}
	return number
}

// mention returns a phrase followed by a token, or an empty string if the algorithm has no tokens.
func (w *describer) mention(phrase string, token int64) string {
	if w.trace.Config.IsRedlock() {
		return ""
	}
	return phrase + w.token(token)
}

// verb describes a request's operation.
func verb(e *sim.Event) string {
	switch {
	case e.Verb == core.Acquire && e.Kind != core.New:
		return e.Kind.String()
	case e.Wait == core.WaitQueue:
		return "queue"
	}
	return e.Verb.String()
}

func seconds(d time.Duration) string {
	return strconv.FormatFloat(float64(d.Round(time.Millisecond).Milliseconds())/1000, 'f', -1, 64) + " s"
}

// event describes an event, with its reason if that is not evident.
func (w *describer) event(e *sim.Event) string { return w.fact(e) + w.explanation(e) }

func (w *describer) fact(e *sim.Event) string {
	client := w.trace.ClientName(e.Client)
	store := ""
	key := w.trace.Key(e.Key)
	if e.Store >= 0 {
		store = w.trace.Store(e.Store)
	}
	switch e.What {
	case sim.Sent, sim.Lost, sim.Carried, sim.Answered, sim.TimedOut:
		return w.message(e, client, store)
	case sim.Writes, sim.WriteDone, sim.WriteFails:
		return w.write(e, client)
	case sim.Asks:
		if e.Mode == core.Shared {
			key += " in shared mode"
		}
		return fmt.Sprintf("%s requests %s (lease %d)", client, key, e.Lease)
	case sim.Acquires:
		return fmt.Sprintf("%s acquires %s%s, valid until %s (lease %d)", client, key, w.mention(" with token ", e.Token), seconds(e.Until), e.Lease)
	case sim.Promotes:
		return fmt.Sprintf("%s is promoted to the exclusive holder of %s with token %s, valid until %s", client, key, w.token(e.Token), seconds(e.Until))
	case sim.Demotes:
		return fmt.Sprintf("%s is demoted to a shared holder of %s", client, key)
	case sim.Stays:
		return fmt.Sprintf("%s cannot change its mode for %s: %s", client, key, failures[e.Failure])
	case sim.Renews:
		return fmt.Sprintf("%s renews %s until %s", client, key, seconds(e.Until))
	case sim.Reckons:
		return fmt.Sprintf("%s's clock rate changes, so its lease is now valid until %s", client, seconds(e.Until))
	case sim.Misses:
		return fmt.Sprintf("%s cannot reach a quorum to renew %s", client, key)
	case sim.Retries:
		return fmt.Sprintf("%s fails to acquire %s and will retry: %s", client, key, w.failure(e))
	case sim.Fails:
		return fmt.Sprintf("%s gives up on %s: %s (lease %d)", client, key, w.failure(e), e.Lease)
	case sim.Loses:
		return fmt.Sprintf("%s loses %s: %s (lease %d)", client, key, sim.ReasonName(e.Reason), e.Lease)
	case sim.GivesBack:
		return fmt.Sprintf("%s releases %s (lease %d)", client, key, e.Lease)
	case sim.IsFree:
		return fmt.Sprintf("%s finishes releasing %s: every store has responded or failed", client, key)
	case sim.FaultOn:
		return "FAULT: " + faultText(w.trace, &w.trace.Plan.Faults[e.Fault])
	case sim.FaultOff:
		return "fault ends: " + faultText(w.trace, &w.trace.Plan.Faults[e.Fault])
	case sim.Refills:
		return fmt.Sprintf("store %s leaves quarantine, recovered by %s", store, client)
	case sim.Closes:
		return client + " closes its locker"
	case sim.Hears:
		return fmt.Sprintf("%s is notified by %s about %s: %s", client, store, key, sim.WakeName(e.Wake))
	case sim.Calms:
		return "all faults end"
	case sim.Breaks:
		v := w.violations[e.Violation]
		return "VIOLATION: " + v.Check + ": " + v.Text
	}
	return e.What.String()
}

func (w *describer) message(e *sim.Event, client, store string) string {
	what := w.verbs[e.Msg]
	switch e.What {
	case sim.Sent:
		detail := ""
		switch {
		case e.Verb == core.Acquire && e.Kind == core.New:
			detail = fmt.Sprintf(", attempt %d", e.Attempt)
		case e.Verb == core.Release:
			detail = fmt.Sprintf(", attempts up to %d", e.Attempt)
		}
		if e.Floor > 0 {
			detail += w.mention(", minimum token ", e.Floor)
		}
		return fmt.Sprintf("%s sends %s to %s%s", client, what, store, detail)
	case sim.Lost:
		if e.Response {
			return fmt.Sprintf("%s's response to %s's %s request is lost", store, client, what)
		}
		return fmt.Sprintf("%s's %s request to %s is lost", client, what, store)
	case sim.Carried:
		until := ""
		if e.Until > 0 {
			until = ", until " + seconds(e.Until)
		}
		return fmt.Sprintf("%s executes %s's %s request: %s%s", store, client, what, w.outcome(e), until)
	case sim.TimedOut:
		return fmt.Sprintf("%s times out waiting for %s; the outcome of its %s request is unknown", client, store, what)
	}
	late := ""
	if e.Late {
		late = " (too late)"
	}
	return fmt.Sprintf("%s's response to %s's %s request arrives: %s%s", store, client, what, w.outcome(e), late)
}

func (w *describer) write(e *sim.Event, client string) string {
	token := w.token(e.Token)
	switch {
	case e.What == sim.Writes:
		return client + " writes" + w.mention(" with token ", e.Token)
	case e.What == sim.WriteFails:
		return fmt.Sprintf("the fenced resource rejects %s's write with token %s because it has seen a higher token", client, token)
	case e.Fenced:
		return fmt.Sprintf("the fenced resource accepts %s's write with token %s", client, token)
	case w.trace.Config.IsRedlock():
		return fmt.Sprintf("the resource accepts %s's write", client)
	}
	return fmt.Sprintf("the unfenced resource accepts %s's write", client)
}

// outcome describes a store's response.
func (w *describer) outcome(e *sim.Event) string {
	text := outcomes[e.Outcome]
	if e.Outcome == core.Granted && e.Token > 0 {
		text += w.mention(", token ", e.Token)
	}
	return text
}

var outcomes = [...]string{
	"not contacted", "granted", "held by another client", "not held", "ready", "error, outcome unknown",
	"store unreachable, not delivered", "quarantined", "configuration mismatch", "duplicate server",
}

var failures = [...]string{
	"no failure", "held by another client", "quorum unavailable", "configuration mismatch", "acquisition outlived the TTL", "canceled",
}

// faultText describes a fault and what it affects. It omits the recovery if the fault lasts until
// the end of the run.
func faultText(t *sim.Trace, f *sim.Fault) string {
	var stores, clients []string
	for i := range core.MaxMembers {
		if f.Stores.Has(i) {
			stores = append(stores, t.Store(i))
		}
	}
	for _, c := range f.Clients {
		clients = append(clients, strings.TrimPrefix(t.ClientName(c), "client "))
	}
	client := "all clients"
	switch {
	case len(clients) > 0 && t.Names != nil:
		client = strings.Join(clients, " and ")
	case len(clients) > 0:
		client = listNames("client", clients)
	}
	duration := ""
	endless := t.Config.Duration > 0 && f.At+f.For >= t.Config.Duration
	if f.For > 0 && !endless {
		duration = " for " + seconds(f.For)
	}
	target := listNames("store", stores)
	if f.Writes {
		target = "the stores and the resource"
	}
	text := fmt.Sprintf(faultTexts[f.Kind], client, target, shortDuration(f.Amount), float64(f.Rate)/10_000, duration, t.Key(0))
	if f.Rate < 0 {
		text = strings.NewReplacer("runs -", "runs ", "fast", "slow").Replace(text)
	}
	if endless {
		text, _, _ = strings.Cut(text, ", then ")
	}
	return text
}

// shortDuration formats a duration without trailing zero units, such as 20m for 20m0s.
func shortDuration(d time.Duration) string {
	text := d.String()
	for _, zero := range []string{"m0s", "h0m"} {
		if strings.HasSuffix(text, zero) {
			text = text[:len(text)-2]
		}
	}
	return text
}

func listNames(what string, names []string) string {
	if len(names) > 1 {
		what += "s"
	}
	return what + " " + strings.Join(names, ", ")
}

// faultTexts are format strings with these arguments: clients, stores, amount, percentage,
// duration and key.
var faultTexts = [sim.FaultKinds]string{
	sim.Partition:        "%[1]s and %[2]s cannot reach each other%[5]s",
	sim.PartitionRequest: "requests from %[1]s to %[2]s are lost%[5]s",
	sim.PartitionReply:   "responses from %[2]s to %[1]s are lost%[5]s",
	sim.Clog:             "messages between %[1]s and %[2]s are delayed%[5]s",
	sim.Slow:             "responses from %[2]s are %[3]v late%[5]s",
	sim.Hang:             "%[2]s hung%[5]s",
	sim.Full:             "%[2]s failing every request%[5]s",
	sim.Deny:             "%[2]s rejecting every vote%[5]s",
	sim.Crash:            "%[2]s down%[5]s, then restarted with all data",
	sim.Restart:          "%[2]s down%[5]s, then restarted with possible data loss",
	sim.Forget:           "%[2]s down%[5]s, then restarted empty",
	sim.Flush:            "%[2]s wiped without a restart%.0[5]s",
	sim.RollBack:         "%[2]s down%[5]s, then rolled back by %[3]v",
	sim.ClockStep:        "the clock of %[2]s jumps by %[3]v%.0[5]s",
	sim.ClockRate:        "the clock of %[2]s runs %[4]g%% fast%[5]s",
	sim.ClockFreeze:      "the clock of %[2]s stops%[5]s",
	sim.Pause:            "%[1]s paused%[5]s",
	sim.Kill:             "%[1]s down%[5]s, then restarted",
	sim.Drift:            "the clock of %[1]s runs %[4]g%% fast%[5]s",
	sim.Doze:             "%[1]s suspended with a stopped clock%[5]s",
	sim.Lossy:            "%[4]g%% of messages between %[1]s and %[2]s are lost, and as many are duplicated%[5]s",
	sim.Echo:             "requests from %[1]s to %[2]s are delivered again %[3]v later%[5]s",
	sim.Drop:             "the votes for %[6]s are deleted from %[2]s%.0[5]s",
	sim.Evict:            "all data for %[6]s is deleted from %[2]s%.0[5]s",
	sim.ClockLeap:        "the clock of %[2]s jumps by %[3]v and back between requests%.0[5]s",
	sim.Twins:            "the addresses of %[2]s point to one server%[5]s",
	sim.Isolate:          "%[1]s and %[2]s isolated from all others%[5]s",
	sim.Split:            "%[2]s split into two servers, with %[1]s using the second%[5]s",
}
