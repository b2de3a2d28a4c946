// Package failure classifies the errors of stores, for the --json output and for advice.
package failure

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/redis/go-redis/v9"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	kerrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/neterror"
)

// Kind is the cause of a store's failure. Scripts read these values, so they must not change.
type Kind string

// The kinds of failure. docs/cli.md defines them.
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
	Quarantined    Kind = "quarantined"
	Other          Kind = "other"
)

// Of returns the kind of a store's error, or "" if err is nil. A timeout that wraps a more specific
// cause has the kind of that cause.
func Of(err error) Kind {
	if err == nil {
		return ""
	}
	for _, classify := range []func(error) Kind{ofLibrary, ofRedis, ofPostgres, ofEtcd, ofConsul, ofKubernetes, ofSystem} {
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
	case errors.Is(err, quorum.ErrUnsupported):
		return Unsupported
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
	for word := range strings.FieldsSeq(reply.Error()) { // before Redis 7, a script's error nests the code
		if kind, ok := redisCodes[strings.TrimPrefix(word, "-")]; ok {
			return kind
		}
	}
	return ""
}

var sqlStates = map[string]Kind{
	"28000": Authentication, "28P01": Authentication, "42501": Permission, "25006": RejectsWrites, "53100": RejectsWrites,
}

func ofPostgres(err error) Kind {
	var coded interface{ SQLState() string }
	if !errors.As(err, &coded) || has[*neterror.TLSError](err) { // a missing client certificate is reported as 28000
		return ""
	}
	return sqlStates[coded.SQLState()]
}

func ofEtcd(err error) Kind {
	switch {
	case isAny(err, rpctypes.ErrAuthFailed, rpctypes.ErrUserEmpty, rpctypes.ErrInvalidAuthToken):
		return Authentication
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		return Permission
	case errors.Is(err, rpctypes.ErrNoSpace):
		return RejectsWrites
	}
	return ""
}

func ofConsul(err error) Kind {
	switch status, _ := errors.AsType[api.StatusError](err); {
	case status.Code != http.StatusForbidden:
		return ""
	case strings.Contains(status.Body, "ACL not found"): // Consul uses one status for both
		return Authentication
	}
	return Permission
}

func ofKubernetes(err error) Kind {
	switch {
	case kerrors.IsUnauthorized(err):
		return Authentication
	case kerrors.IsForbidden(err):
		return Permission
	case kerrors.IsTimeout(err), kerrors.IsServerTimeout(err):
		return Timeout
	}
	return ""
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
