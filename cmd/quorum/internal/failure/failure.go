// Package failure classifies the errors of stores, for the --json output and for advice.
package failure

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"io/fs"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/neterror"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// Kind is the cause of a store's failure. Scripts read these values, so they must not change.
type Kind string

// The kinds of failure. docs/operations/troubleshooting.md defines them.
const (
	Unreachable    Kind = "unreachable"
	Timeout        Kind = "timeout"
	TLS            Kind = "tls"
	Authentication Kind = "authentication"
	Permission     Kind = "permission"
	RejectsWrites  Kind = "rejects_writes"
	Mismatch       Kind = "mismatch"
	Duplicate      Kind = "duplicate"
	Unsupported    Kind = "unsupported"
	NoSchema       Kind = "no_schema"
	Quarantined    Kind = "quarantined"
	Other          Kind = "other"

	rejectedDSN Kind = "dsn" // the server lacks the database or rejects a parameter; [Of] reports it as Other
)

// IsPermanent reports whether a store will keep failing until someone corrects its DSN or the server's configuration.
// It excludes whatever a restart explains. For example, a server that is shutting down may abort a TLS handshake or
// reject writes.
func IsPermanent(err error) bool {
	switch kindOf(err) {
	case Authentication, Permission, Mismatch, Duplicate, Unsupported, rejectedDSN:
		return true
	}
	return err != nil && disagreesOnTLS(err)
}

// disagreesOnTLS reports whether the client or the server rejects the other's certificate or lack of TLS.
func disagreesOnTLS(err error) bool {
	loginNeedsTLS := kindOf(err) == TLS && errors.Is(err, fs.ErrPermission) // as PostgreSQL and MySQL report it
	reachedServer := errors.As(err, new(interface{ SQLState() string }))    // with sslmode=allow, the attempt with TLS follows any failure
	return loginNeedsTLS || !reachedServer && (has[*tls.CertificateVerificationError](err) || tlsRejection().MatchString(err.Error()))
}

// tlsRejection matches the errors that have no type. gRPC preserves only the message of a failed verification, crypto/tls
// does not export its alerts, and the SQL drivers describe a server without TLS in plain errors.
var tlsRejection = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`x509: |remote error: tls: [a-z ]*certificate|server refused TLS connection|server does not support TLS`)
})

// classifier returns the kind of an error that it recognizes, and "" otherwise.
type classifier = func(error) Kind

// clusterClassifiers is set in clusters.go.
var clusterClassifiers []classifier

// Of returns the kind of a store's error, or "" if err is nil. A timeout that wraps a more specific
// cause has the kind of that cause.
func Of(err error) Kind {
	if kind := kindOf(err); kind != rejectedDSN {
		return kind
	}
	return Other
}

func kindOf(err error) Kind {
	if err == nil {
		return ""
	}
	for _, classify := range slices.Concat([]classifier{ofLibrary, ofRedis, ofPostgres, ofDynamoDB}, clusterClassifiers, []classifier{ofSystem}) {
		if kind := classify(err); kind != "" {
			return kind
		}
	}
	if errors.Is(err, quorum.ErrNotWritable) { // last, because every failed write probe matches it
		return RejectsWrites
	}
	return Other
}

func ofLibrary(err error) Kind {
	switch outcome := quorum.OutcomeOf(err); {
	case errors.Is(err, quorum.ErrMismatch):
		return Mismatch
	case outcome == quorum.OutcomeTwin:
		return Duplicate
	case outcome == quorum.OutcomeQuarantined:
		return Quarantined
	case errors.Is(err, quorum.ErrNoSchema):
		return NoSchema
	case errors.Is(err, quorum.ErrUnsupported):
		return Unsupported
	case errors.Is(err, request.ErrLoginRejected) && !has[*neterror.TLSError](err): // PostgreSQL may reject a login for its certificate
		return Authentication
	}
	return ""
}

var redisCodes = map[string]Kind{
	"WRONGPASS": Authentication, "NOAUTH": Authentication, "NOPERM": Permission,
	"OOM": RejectsWrites, "MISCONF": RejectsWrites, "READONLY": RejectsWrites, "NOREPLICAS": RejectsWrites,
}

func ofRedis(err error) Kind {
	reply, ok := errors.AsType[redis.Error](err)
	if !ok {
		return ""
	}
	if redis.HasErrorPrefix(reply, "DB index") { // its code is only ERR
		return rejectedDSN
	}
	for word := range strings.FieldsSeq(reply.Error()) { // before Redis 7, a script's error nests the code
		if kind, ok := redisCodes[strings.TrimPrefix(word, "-")]; ok {
			return kind
		}
	}
	return ""
}

var sqlStates = map[string]Kind{
	"28000": Authentication, "28P01": Authentication, "42501": Permission, "25006": RejectsWrites, "53100": RejectsWrites,
	"3D000": rejectedDSN,                                                                                         // the database does not exist
	"42704": rejectedDSN, "42602": rejectedDSN, "22023": rejectedDSN, "42601": rejectedDSN, "55P02": rejectedDSN, // an unknown, invalid or fixed parameter
}

func ofPostgres(err error) Kind {
	var coded interface{ SQLState() string }
	if !errors.As(err, &coded) || has[*neterror.TLSError](err) { // a missing client certificate is reported as 28000
		return ""
	}
	// PgBouncer uses one code for its own errors, which include its timeouts.
	if text := err.Error(); coded.SQLState() == "08P01" && (strings.Contains(text, "unsupported startup parameter") || strings.Contains(text, "no such database")) {
		return rejectedDSN
	}
	return sqlStates[coded.SQLState()]
}

func ofDynamoDB(err error) Kind {
	if IsAWSLogin(err) {
		return Authentication
	}
	return ""
}

// IsAWSLogin reports whether AWS credentials are missing or were rejected. They are not part of a DSN.
func IsAWSLogin(err error) bool {
	var coded interface{ ErrorCode() string }
	return errors.As(err, &coded) && slices.Contains([]string{
		"MissingAuthenticationTokenException", "UnrecognizedClientException", "InvalidSignatureException",
		"IncompleteSignatureException", "ExpiredTokenException",
	}, coded.ErrorCode())
}

// timeoutError is the error of a call that the library stopped waiting for.
type timeoutError interface {
	error
	TimedOutAfter() (time.Duration, bool)
}

func ofSystem(err error) Kind {
	op, isNet := errors.AsType[*net.OpError](err)
	switch {
	case has[*neterror.TLSError](err), has[*tls.CertificateVerificationError](err), isNet && op.Op == "remote error":
		return TLS
	case isNet && (op.Op == "dial" || !op.Timeout()), has[*net.DNSError](err), has[*neterror.UnreachableError](err):
		return Unreachable
	case isAny(err, syscall.ENOSPC, syscall.EROFS, syscall.EDQUOT):
		return RejectsWrites
	case errors.Is(err, fs.ErrPermission):
		return Permission
	case isNet, has[timeoutError](err), errors.Is(err, context.DeadlineExceeded):
		return Timeout
	case errors.Is(err, io.EOF):
		return Unreachable
	}
	return ""
}

func has[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
