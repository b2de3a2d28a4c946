package request

import (
	"errors"
	"io/fs"
)

// ErrLoginRejected is the kind of error with which a server rejects missing or wrong credentials. It matches
// fs.ErrPermission, which also covers valid credentials that lack a permission.
var ErrLoginRejected = Classify(errors.New("the server rejected the login"), fs.ErrPermission)

// Classify returns an error that has the message of err and also matches kind, such as
// quorum.ErrNotWritable or fs.ErrPermission. It returns err if kind is nil.
func Classify(err, kind error) error {
	if kind == nil {
		return err
	}
	return &classified{err, kind}
}

type classified struct{ err, kind error }

func (e *classified) Error() string        { return e.err.Error() }
func (e *classified) Unwrap() error        { return e.err }
func (e *classified) Is(target error) bool { return errors.Is(e.kind, target) }
