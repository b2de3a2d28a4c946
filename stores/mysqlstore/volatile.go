package mysqlstore

import (
	"net/url"
	"strconv"
)

// AllowVolatile permits lock values and [quorum.Locker.Once] on a server that does not flush each commit.
// After a crash, values can then be missing or stale, and completed jobs can run again.
func AllowVolatile() Option {
	return func(s *Store) error {
		s.allowVolatile = true
		return nil
	}
}

// Volatile returns why a crash of the server would lose lock values, or "". known is true once a read has succeeded.
func (s *Store) Volatile() (reason string, known bool) {
	setting := s.table.unflushed.Load()
	switch {
	case s.allowVolatile || setting == nil:
		return "", s.allowVolatile
	case *setting == "":
		return "", true
	}
	return *setting + ": set it to 1", true
}

// volatileOptions returns the option that the parameter allow_volatile selects, if any.
func volatileOptions(query url.Values) ([]Option, error) {
	if !query.Has("allow_volatile") {
		return nil, nil
	}
	switch on, err := strconv.ParseBool(query.Get("allow_volatile")); {
	case err != nil:
		return nil, invalid("allow_volatile must be either true or false")
	case on:
		return []Option{AllowVolatile()}, nil
	}
	return nil, nil
}
