package view

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
)

// TimeoutError means that a store did not respond in time.
type TimeoutError struct {
	Limit     time.Duration // 0 if the operation ended before a configured timeout
	callLimit bool          // Limit is the CallLimit option
	host      string        // the server's address; may be empty
	tls       bool          // the client uses TLS
	err       error         // the library's error; may be nil
}

// AsTimeout returns the timeout that err represents, or nil. It does not unwrap err, because an
// error that wraps one store's timeout describes more than that timeout.
func AsTimeout(err error) *TimeoutError {
	switch t := err.(type) {
	case *TimeoutError:
		return t
	case interface{ TimedOutAfter() (time.Duration, bool) }:
		limit, callLimit := t.TimedOutAfter()
		return &TimeoutError{Limit: limit, callLimit: callLimit, err: err}
	}
	return nil
}

// WithHost adds the server's address to the error of a call that exceeded a configured timeout.
// It returns other errors, and nil, unchanged.
func WithHost(err error, host string) error {
	t := AsTimeout(err)
	if t == nil || t.Limit == 0 {
		return err
	}
	return &TimeoutError{Limit: t.Limit, callLimit: t.callLimit, host: host, err: err}
}

// OverTLS records that a call which timed out used TLS, because a plaintext server ignores the
// handshake rather than rejecting it. It returns other errors, and nil, unchanged.
func OverTLS(err error) error {
	t := AsTimeout(err)
	if t == nil {
		return err
	}
	return &TimeoutError{Limit: t.Limit, callLimit: t.callLimit, host: t.host, tls: true, err: err}
}

func (e *TimeoutError) Error() string { return e.text("CallLimit") }

func (e *TimeoutError) Unwrap() error { return e.err }

// TimedOutAfter identifies the error as a timeout, like the method of the library's errors.
func (e *TimeoutError) TimedOutAfter() (limit time.Duration, callLimit bool) {
	return e.Limit, e.callLimit
}

// text formats the timeout, using the given name for the CallLimit option.
func (e *TimeoutError) text(option string) string {
	text := "timed out"
	if e.Limit > 0 {
		text = fmt.Sprintf("timed out after %v", e.Limit)
	}
	if e.callLimit {
		text += " (" + option + ")"
	}
	if e.host != "" {
		text += " from " + e.host
	}
	return text
}

// operationPrefix matches the context that store modules add to their errors as plain text.
var operationPrefix = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(acquire|extend|release|inspect|list|serves?|read step|raise)( "[^"]*")?: ` +
		`(not sent: )?(connect: |(connect and )?load the scripts: )?(` + regexp.QuoteMeta(quorum.ErrUnsupported.Error()) + `: )?`)
})

// RootCause returns the relevant part of a store's error on one line. It omits the address if the
// store is named after it.
func RootCause(store string, err error) string {
	text := typedCause(store, err)
	switch timeout := AsTimeout(err); {
	case text != "":
	case timeout != nil && (timeout.Limit > 0 || storeErrorOf(err) != nil):
		text = timeout.text("--call-limit") + timeoutDetail(store, err)
	default:
		text = withoutRequest(store, err.Error())
	}
	return strings.ReplaceAll(strings.TrimSuffix(strings.TrimPrefix(text, "quorum: "), "."), "\n", "; ")
}

// withoutRequest removes the store's name and the operation from a message, unless store is empty.
func withoutRequest(store, text string) string {
	if store == "" {
		return text
	}
	if _, rest, named := strings.Cut(text, " "+store+": "); named {
		text = rest // such as "redis store NAME: ..."
	}
	return strings.TrimPrefix(operationPrefix().ReplaceAllString(text, ""), "not sent: ")
}

// storeErrorOf returns the store's own error within a timeout, or nil if the store had not returned.
func storeErrorOf(timeout error) error {
	for AsTimeout(timeout) != nil {
		timeout = errors.Unwrap(timeout)
	}
	return timeout
}

// timeoutDetail returns a colon and what the store added to a timeout, or "" if its error only
// repeats the request.
func timeoutDetail(store string, timeout error) string {
	err := storeErrorOf(timeout)
	if _, isHTTP := errors.AsType[*url.Error](err); err == nil || isHTTP {
		return ""
	}
	text := strings.TrimRight(strings.TrimSuffix(err.Error(), context.DeadlineExceeded.Error()), ": ")
	text = strings.TrimRight(withoutRequest(store, text+": "), ": ")
	if text == "" || text == "timeout" { // the latter is from pgx
		return ""
	}
	return ": " + text
}

// typedCause describes the network error or rejection that err wraps. It is empty if there is none.
func typedCause(store string, err error) string {
	var op *net.OpError
	var dns *net.DNSError
	var refused *quorum.RefusedError
	switch {
	case failure.IsAWSLogin(err): // a network error would be that of a credential provider
		return ""
	case errors.As(err, &dns):
		return dns.Err + ": " + dns.Name
	case errors.As(err, &op) && op.Op == "dial" && op.Err != nil:
		text := strings.TrimPrefix(op.Err.Error(), "connect: ")
		if op.Addr != nil && !strings.Contains(store, op.Addr.String()) {
			text += " at " + op.Addr.String()
		}
		return text
	case op != nil && op.Op != "remote error": // "remote error" is a TLS alert, which the store explains
		if _, remedy, found := strings.Cut(err.Error(), op.Error()+"; "); found {
			return op.Error() + "; " + remedy
		}
		if !strings.Contains(err.Error(), op.Error()) {
			return "" // the store has replaced the message with its own explanation
		}
		return op.Error()
	case !errors.As(err, &refused):
		return ""
	case refused.Outcome == quorum.OutcomeQuarantined:
		if refused.Reason != "" {
			return refused.Error()
		}
		return quarantineText(refused.Left)
	}
	return strings.ReplaceAll(refused.Reason, "MaxTTL", "--max-ttl")
}

// Reasons returns why an operation failed, without its name, the stores' responses and the given
// sentinel errors. It returns the message of err unless err wraps a [quorum.OpError].
func Reasons(err error, omit ...error) string {
	op := (*quorum.OpError)(nil)
	if !errors.As(err, &op) {
		return err.Error()
	}
	short := *op
	short.Votes = nil
	var reasons []string
	for _, reason := range short.Unwrap() {
		if !slices.Contains(omit, reason) {
			reasons = append(reasons, strings.TrimPrefix(reason.Error(), "quorum: "))
		}
	}
	return strings.Join(reasons, ", ")
}
