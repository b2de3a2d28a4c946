// Package opener has DSN helpers for the stores' Openers: default store names, parameter
// validation and local paths.
package opener

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/quorumlock/quorum"
)

// Name returns the default name of a store: place, plus the DSN parameters that determine where
// its data is stored. defaults maps those parameters to their default values, or to "". A
// parameter with its default value is omitted, so that clients agree on the name whether or not
// they specify it.
func Name(place url.URL, parameters url.Values, defaults map[string]string) string {
	kept := url.Values{}
	for key, usual := range defaults {
		if value := parameters.Get(key); value != "" && value != usual {
			kept.Set(key, value)
		}
	}
	place.RawQuery = kept.Encode()
	return place.String()
}

// CheckParameters returns an error if dsn has a parameter that is not in known.
func CheckParameters(dsn *url.URL, known ...string) error {
	for _, key := range slices.Sorted(maps.Keys(dsn.Query())) {
		if !slices.Contains(known, key) {
			return fmt.Errorf("%w: %s DSNs have no parameter %q; supported parameters: %s",
				quorum.ErrInvalidOption, dsn.Scheme, key, strings.Join(known, ", "))
		}
	}
	return nil
}

// LocalPath returns the store name and the path of a DSN such as file:/var/lib/locks. The only
// parameter allowed is name. what describes the path in errors, such as "directory".
func LocalPath(dsn *url.URL, what string) (name, path string, err error) {
	path = dsn.Path
	if dsn.Opaque != "" { // a relative path, as in file:locks
		if path, err = url.PathUnescape(dsn.Opaque); err != nil {
			return "", "", fmt.Errorf("%w: invalid path in DSN: %w", quorum.ErrInvalidOption, err)
		}
	}
	if err := CheckParameters(dsn, "name"); err != nil {
		return "", "", err
	}
	if dsn.Host != "" && dsn.Host != "localhost" {
		return "", "", fmt.Errorf("%w: the %s of a %s DSN must be on this machine, not on %s; use %s:/path with one slash or three",
			quorum.ErrInvalidOption, what, dsn.Scheme, dsn.Host, dsn.Scheme)
	}
	if dsn.User != nil || dsn.Fragment != "" {
		return "", "", errors.Join(quorum.ErrInvalidOption, fmt.Errorf("a %s DSN cannot have a user or a fragment", dsn.Scheme))
	}
	return dsn.Query().Get("name"), path, nil
}
