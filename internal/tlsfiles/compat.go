package tlsfiles

import (
	"crypto/tls"
	"net/url"
)

// Config is like [Open] followed by [Files.Config], for a client that uses one configuration for all
// connections. Such a client picks up a new client certificate, but not a new CA file. Released
// versions of the store modules call it.
func Config(dsn *url.URL, secure, ca string) (*tls.Config, error) {
	f, err := Open(dsn, secure, ca)
	if f == nil {
		return nil, err
	}
	return f.Config(), nil
}
