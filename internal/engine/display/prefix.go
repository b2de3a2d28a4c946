package display

import "strings"

// Prefixed wraps err with the operation that has failed and a single "quorum:".
func Prefixed(what string, err error) error { return &prefixedError{what, err} }

type prefixedError struct {
	what string // the operation
	err  error
}

func (e *prefixedError) Error() string {
	return "quorum: " + strings.ReplaceAll(e.what+": "+e.err.Error(), ": quorum: ", ": ")
}

func (e *prefixedError) Unwrap() error { return e.err }
