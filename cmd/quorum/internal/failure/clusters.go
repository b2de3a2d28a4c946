//go:build !noclusters

package failure

import (
	"errors"
	"net/http"
	"strings"

	"github.com/hashicorp/consul/api"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	kerrors "k8s.io/apimachinery/pkg/api/errors"
)

func init() { clusterClassifiers = []classifier{ofEtcd, ofConsul, ofKubernetes} }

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
