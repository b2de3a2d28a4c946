package kubestore

import (
	"context"
	"errors"
	"net/http"

	coordination "k8s.io/api/coordination/v1"
	kerrors "k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/quorumlock/quorum/internal/storekit/httpconn"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

const resource = "leases"

// once prepares a request for Leases without automatic retries. They would use up the call's
// timeout, and this package and its callers know better when to retry.
func (s *Store) once(request *rest.Request) *rest.Request {
	return request.Namespace(s.namespace).Resource(resource).MaxRetries(0)
}

// do sends a request, and repeats it while it is throttled. After a server error it reconnects,
// because the address may have moved to an API server that works. It also does if an idle connection was dead.
func (s *Store) do(ctx context.Context, request *rest.Request) (result rest.Result) {
	err := s.throttle.Do(ctx, func() error {
		result = request.Do(s.connections.Trace(ctx))
		return result.Error()
	})
	var status kerrors.APIStatus
	if errors.As(err, &status) && status.Status().Code >= http.StatusInternalServerError {
		s.connections.Reconnect()
	} else if err != nil && status == nil && ctx.Err() == nil {
		s.connections.Failed()
	}
	return result
}

// drain implements [httpconn.Tracker.Drain]. client-go shares connections between all clients
// with the same TLS settings, even those that [Opener] creates.
func (s *Store) drain(ctx context.Context) {
	s.once(s.client.Get()).Name(identityName).Throttle(nil).SetHeader("Connection", "close").Do(ctx)
}

// get reads a Lease, or returns nil if it does not exist. Omitting the resource version makes the
// read linearizable.
func (s *Store) get(ctx context.Context, name string) (*object, error) {
	var l coordination.Lease
	err := s.do(ctx, s.once(s.client.Get()).Name(name)).Into(&l)
	switch {
	case kerrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, err
	}
	return newObject(&l)
}

// put updates a Lease, or creates it if it has no resource version. It returns nil and no error
// after a conflict.
func (s *Store) put(ctx context.Context, l *coordination.Lease) (*object, error) {
	var request *rest.Request
	if l.ResourceVersion == "" {
		request = s.once(s.client.Post())
	} else {
		request = s.once(s.client.Put()).Name(l.Name)
	}
	var written coordination.Lease
	known := s.history.Furthest()
	err := s.do(ctx, request.Param("fieldManager", "quorum").Body(l)).Into(&written)
	switch {
	case kerrors.IsConflict(err), kerrors.IsAlreadyExists(err), l.ResourceVersion != "" && kerrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, err
	}
	o, err := newObject(&written)
	if err == nil && written.ResourceVersion != l.ResourceVersion { // a no-op keeps its old version
		// The version before this write must not be below any that was known.
		s.checkPosition(modelstore.Position{Life: known.Life, Index: o.version - 1}, known)
	}
	return o, err
}

// remove deletes a Lease, unless it has changed since it was read.
func (s *Store) remove(ctx context.Context, o *object) (done bool, err error) {
	only := &meta.DeleteOptions{Preconditions: &meta.Preconditions{UID: &o.lease.UID, ResourceVersion: &o.lease.ResourceVersion}}
	err = s.do(ctx, s.once(s.client.Delete()).Name(o.lease.Name).Body(only)).Error()
	if kerrors.IsConflict(err) || kerrors.IsNotFound(err) {
		return false, nil
	}
	return err == nil, err
}

// list reads one page of the Leases that match a field or label selector. next is the continuation
// token, which is empty for the first page.
func (s *Store) list(ctx context.Context, kind, selector, next string) (*coordination.LeaseList, error) {
	if err := s.throttle.Admit(ctx, httpconn.MaxPause); err != nil {
		return nil, err
	}
	var l coordination.LeaseList
	request := s.once(s.client.Get()).Param(kind, selector).Param("limit", "200")
	if next != "" {
		request.Param("continue", next)
	}
	return &l, s.do(ctx, request).Into(&l)
}

// server identifies the namespace and cluster by the UID of a Lease that the first client creates.
// Kubernetes has no cluster ID that every client can read.
func (s *Store) server(ctx context.Context) (string, error) {
	for {
		o, err := s.get(ctx, identityName)
		if err != nil {
			return "", err
		}
		if o != nil {
			return "kube/" + string(o.lease.UID), nil
		}
		// If another client creates the Lease first, its UID wins.
		if _, err := s.put(ctx, &coordination.Lease{ObjectMeta: s.meta(identityName)}); err != nil {
			return "", err
		}
	}
}
