package display

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Size limits in bytes that keep an error message to one log line. A lower limit per response
// would truncate the advice at its end.
const (
	MaxError  = 1024
	maxReason = 250 // per response
	maxNames  = 250 // per list of store names
)

// Response is one store's part in a failed operation.
type Response struct {
	Store    string
	Outcome  core.Outcome
	Err      error
	Rejected bool          // Err is a definite rejection
	Left     time.Duration // the remaining time that a rejection mentions
	Cause    error         // the error in the chain of Err that determines Outcome; may be nil
	Detail   string        // the message of Cause without the name of the outcome; may be empty
}

// storeMessage is a response and the stores that returned it.
type storeMessage struct {
	text     string // includes the leading space or colon
	groupKey string // grouping key: text without the remaining time
	left     time.Duration
	stores   []string
	rank     int // 0 for rejections, 1 for other errors, 2 for no error
}

// Responses formats the stores' responses in at most room bytes, grouping identical ones.
// Rejections come first because they are actionable. Responses that do not fit are only counted.
func Responses(responses []Response, room int) string {
	messages := group(responses)
	text, rest := "", len(responses)
	for i, m := range messages {
		part := nameList(m.stores) + m.text
		more := fmt.Sprintf("; and %d more", rest)
		rest -= len(m.stores)
		if i == 0 {
			text = part
			continue
		}
		needed := len(text) + len("; ") + len(part)
		if i < len(messages)-1 {
			needed += len(more) // the next response may not fit
		}
		if needed > room {
			return text + more
		}
		text += "; " + part
	}
	return text
}

// group groups identical responses and sorts the groups by rank.
func group(responses []Response) []storeMessage {
	var all []storeMessage
	for _, v := range responses {
		m := storeMessageOf(v)
		i := slices.IndexFunc(all, func(o storeMessage) bool { return o.groupKey == m.groupKey })
		if i < 0 {
			all = append(all, m)
			continue
		}
		o := &all[i]
		o.stores = append(o.stores, v.Store)
		if m.left > o.left {
			o.text, o.left = m.text, m.left // the time must be an upper bound for all of them
		}
	}
	slices.SortStableFunc(all, func(a, b storeMessage) int { return a.rank - b.rank })
	return all
}

func storeMessageOf(v Response) storeMessage {
	s := storeMessage{text: " " + v.Outcome.String(), stores: []string{v.Store}, rank: 2}
	if v.Err != nil {
		s.rank = 1
		text := withoutName(v.Err.Error(), v.Store)
		if v.Detail != "" && text == withoutName(v.Cause.Error(), v.Store) {
			text = withoutName(v.Detail, v.Store) // more specific than the name of the outcome
		}
		s.text = ": " + Truncate(text, maxReason)
	}
	s.groupKey = s.text
	if v.Rejected {
		s.rank, s.left = 0, v.Left
		s.groupKey = strings.Replace(s.text, Remaining(s.left), "", 1)
	}
	return s
}

// withoutName removes the clause in which a store names itself, such as "redis store NAME: ".
// Store modules add it as plain text, so there is no field to read instead.
func withoutName(text, store string) string {
	before, rest, named := strings.Cut(" "+text, " "+store+": ")
	if !named {
		return text
	}
	if i := strings.LastIndex(before, ": "); i >= 0 {
		return before[1:i+2] + rest
	}
	return rest
}

// nameList joins as many names as fit.
func nameList(names []string) string {
	text := Truncate(names[0], maxNames)
	for i, name := range names[1:] {
		if len(text)+len(name) > maxNames {
			return fmt.Sprintf("%s and %d more", text, len(names)-1-i)
		}
		text += ", " + name
	}
	return text
}

// Truncate truncates text to at most the given number of bytes.
func Truncate(text string, most int) string {
	if len(text) <= most {
		return text
	}
	return strings.ToValidUTF8(text[:most-2], "") + ".."
}

// Timeout describes a call that timed out. limit is 0 if it was not a configured timeout, and
// callLimit reports that it is the CallLimit option.
func Timeout(limit time.Duration, callLimit bool) string {
	if limit <= 0 {
		return "timed out"
	}
	text := fmt.Sprintf("timed out after %v", Round(limit))
	if callLimit {
		text += " (CallLimit)"
	}
	return text
}

// StoreError returns an error message without the store name, which is a separate attribute.
// Network errors are unwrapped, unless their wrappers explain them. A timeout is always named.
func StoreError(store string, err error) string {
	text := err.Error()
	if store == "" {
		return text
	}
	var timeout string
	if t, ok := err.(interface{ TimedOutAfter() (time.Duration, bool) }); ok {
		timeout = Timeout(t.TimedOutAfter()) + ": "
	}
	var op *net.OpError
	isNetwork := errors.As(err, &op) && op.Op != "remote error" // that is a TLS alert, which needs its explanation
	if isNetwork && strings.Contains(text, op.Error()) {
		return timeout + op.Error()
	}
	if _, rest, named := strings.Cut(text, " "+store+": "); named {
		return timeout + rest
	}
	return text
}
