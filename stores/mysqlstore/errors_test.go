package mysqlstore

import (
	"errors"
	"io/fs"
	"testing"

	"github.com/go-sql-driver/mysql"
)

// A reload would otherwise mistake these rejections for an outage, and keep the credentials.
func TestExpiredPasswordOrLockedAccountIsAPermissionError(t *testing.T) {
	for _, number := range []uint16{1820, 1862, 3118, 4151} {
		if err := new(table).explain(&mysql.MySQLError{Number: number}); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("%v does not match fs.ErrPermission", err)
		}
	}
}
