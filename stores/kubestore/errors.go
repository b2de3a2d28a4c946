package kubestore

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	kerrors "k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/neterror"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// rejections lists the errors with which an API server rejects a request before applying it, and
// their remedies.
var rejections = []struct {
	is     func(error) bool
	remedy string
}{
	{sentPlaintext, "the API server requires TLS on this port; use https:// in the client's configuration"},
	{notAdmitted, "the API server does not admit the Lease; check the namespace's status, resource quota and admission policies"},
	{kerrors.IsForbidden, "the client lacks a permission; grant it get, list, watch, create, update and delete on leases in " +
		"the group coordination.k8s.io in the namespace"},
	{kerrors.IsUnauthorized, "the API server rejected the client's credentials; check whether they have expired"},
	{kerrors.IsTooManyRequests, "the API server is overloaded or is throttling this client; check its priority and fairness settings"},
	{kerrors.IsNotFound, "the namespace does not exist, or the server does not serve coordination.k8s.io/v1"},
	{kerrors.IsRequestEntityTooLargeError, "the lock has too many readers to fit in one Lease"},
	{kerrors.IsInvalid, "the API server rejected the Lease as invalid; the lock may have too many readers"},
}

// sentPlaintext reports whether a plaintext request reached a TLS server. client-go puts that response
// in the error's details.
func sentPlaintext(err error) bool {
	var status kerrors.APIStatus
	if !kerrors.IsBadRequest(err) || !errors.As(err, &status) || status.Status().Details == nil {
		return false
	}
	return slices.ContainsFunc(status.Status().Details.Causes, func(c meta.StatusCause) bool {
		return strings.Contains(c.Message, "HTTP request to an HTTPS server")
	})
}

// notAdmitted reports whether admission control rejected a request that the client is authorized to
// make. Both rejections have the same status, and differ only in their messages.
func notAdmitted(err error) bool {
	return kerrors.IsForbidden(err) && slices.ContainsFunc(
		[]string{"exceeded quota", "being terminated", "admission webhook", "ValidatingAdmissionPolicy"},
		func(text string) bool { return strings.Contains(err.Error(), text) })
}

// storageFull reports whether the API server's etcd has reached its quota.
func storageFull(err error) bool { return strings.Contains(err.Error(), "database space exceeded") }

// explain adds a remedy to a client error, and reports whether the request certainly had no effect.
func explain(err error) (_ error, noEffect bool) {
	if err == nil {
		return nil, false
	}
	switch {
	case storageFull(err): // etcd applies the write that exceeds its quota
		return fmt.Errorf("the API server's etcd has reached its quota; compact it, defragment it and disarm the alarm: %w",
			request.Classify(err, quorum.ErrNotWritable)), false
	case notAdmitted(err):
		err = request.Classify(err, quorum.ErrNotWritable)
	case kerrors.IsForbidden(err):
		err = request.Classify(err, fs.ErrPermission)
	}
	for _, r := range rejections {
		if r.is(err) {
			return fmt.Errorf("%s: %w", r.remedy, err), true
		}
	}
	switch {
	case kerrors.IsServiceUnavailable(err), kerrors.IsInternalError(err):
		return fmt.Errorf("the API server is unavailable; check that its etcd is running: %w", err), false
	case kerrors.IsTimeout(err), kerrors.IsServerTimeout(err):
		return fmt.Errorf("the API server timed out: %w", err), false
	}
	return neterror.ExplainTLS(err), neterror.NotConnected(err)
}
