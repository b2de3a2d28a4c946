//go:build !noclusters

package failure

import (
	"errors"
	"net/http"
	"strings"

	"github.com/go-sql-driver/mysql"
	"github.com/hashicorp/consul/api"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.mongodb.org/mongo-driver/v2/mongo"
	kerrors "k8s.io/apimachinery/pkg/api/errors"
)

func init() { clusterClassifiers = []classifier{ofEtcd, ofConsul, ofKubernetes, ofMySQL, ofMongoDB} }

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
	case kerrors.IsTimeout(err), kerrors.IsServerTimeout(err):
		return Timeout
	}
	return ""
}

// ofMySQL and ofMongoDB refine errors that the stores report as fs.ErrPermission.
func ofMySQL(err error) Kind {
	if reply, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return mysqlNumbers[reply.Number]
	}
	return ""
}

var mysqlNumbers = map[uint16]Kind{
	1045: Authentication, // ER_ACCESS_DENIED_ERROR
	1049: rejectedDSN,    // ER_BAD_DB_ERROR
	1698: Authentication, // ER_ACCESS_DENIED_NO_PASSWORD_ERROR
	3159: TLS,            // ER_SECURE_TRANSPORT_REQUIRED
}

func ofMongoDB(err error) Kind {
	const authenticationFailed, atlasError = 18, 8000
	reply, ok := errors.AsType[mongo.ServerError](err)
	if ok && (reply.HasErrorCode(authenticationFailed) || reply.HasErrorCodeWithMessage(atlasError, "bad auth")) {
		return Authentication
	}
	// After a concurrent login has failed, the driver only quotes the server's response.
	if text := err.Error(); strings.Contains(text, "(AuthenticationFailed)") || strings.Contains(text, "(AtlasError) bad auth") {
		return Authentication
	}
	return ""
}
