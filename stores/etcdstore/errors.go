package etcdstore

import (
	"errors"
	"fmt"
	"io/fs"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// knownErrors lists the remedy for each error. Except for ErrNoSpace, a server returns these errors
// before it executes a request.
var knownErrors = []struct {
	err    error
	advice string
}{
	{rpctypes.ErrNoSpace, "the database has reached its quota and rejects writes; compact it, defragment it and " +
		"disarm the alarm (etcdctl compaction, defrag, alarm disarm), and set --auto-compaction-retention"},
	{rpctypes.ErrPermissionDenied, "the user lacks a required permission; grant its role readwrite on the keys that begin with the prefix and a slash"},
	{rpctypes.ErrUserEmpty, "the server requires authentication, but no user and password were given"},
	{rpctypes.ErrAuthFailed, "the server rejected the user or the password; correct them in the DSN or the client's configuration"},
	{rpctypes.ErrInvalidAuthToken, "the server rejected the auth token; the next request renews it"},
	{rpctypes.ErrAuthOldRevision, "users or roles have just changed; retry the request"},
	{rpctypes.ErrTooManyRequests, "the server is overloaded with pending requests"},
	{rpctypes.ErrRequestTooLarge, "the request is too large; increase the server's --max-request-bytes"},
	{rpctypes.ErrTooManyOps, "the transaction has too many operations; set the server's --max-txn-ops to at least its default of 128"},
	{rpctypes.ErrNotCapable, "the server's version is too old"},
	{rpctypes.ErrNoLeader, "the cluster has no leader because too few of its members are up"},
	{rpctypes.ErrLeaseNotFound, "the etcd lease has expired"},
}

// errorKinds maps known errors to the errors that they also match.
var errorKinds = map[error]error{
	rpctypes.ErrNoSpace:          quorum.ErrNotWritable,
	rpctypes.ErrPermissionDenied: fs.ErrPermission,
	rpctypes.ErrUserEmpty:        fs.ErrPermission,
	rpctypes.ErrAuthFailed:       fs.ErrPermission,
}

// rejected reports whether err proves that a transaction had no effect.
func rejected(err error) bool {
	if errors.Is(err, rpctypes.ErrNoSpace) { // etcd applies the transaction that exceeds the quota
		return false
	}
	for _, r := range knownErrors {
		if errors.Is(err, r.err) {
			return true
		}
	}
	return false
}

// explain adds the remedy to a known client error.
func explain(err error) error {
	for _, r := range knownErrors {
		if errors.Is(err, r.err) {
			return fmt.Errorf("%s: %w", r.advice, request.Classify(err, errorKinds[r.err]))
		}
	}
	return err
}
