package kvstore

import (
	"context"
	"crypto/tls"
	"net/url"

	"github.com/quorumlock/quorum/internal/storekit/credentials"
	"github.com/quorumlock/quorum/internal/storekit/opener"
	"github.com/quorumlock/quorum/internal/storekit/tlsfiles"
)

// CheckParameters is for a driver's quorum.Opener. It returns an error that matches
// quorum.ErrInvalidOption if the DSN has a parameter other than "name" and the known ones.
func CheckParameters(dsn *url.URL, known ...string) error {
	return opener.CheckParameters(dsn, append([]string{"name"}, known...)...)
}

// TLSConfig is for a driver's quorum.Opener, which must pass the context and the DSN that it
// received. It reads the PEM files that the DSN names in the optional parameters cacert, cert and
// key. Call the returned function for each connection. It returns a new configuration without a
// ServerName, and follows both replaced files and paths that change when a configuration is reloaded.
func TLSConfig(ctx context.Context, dsn *url.URL) (func() *tls.Config, error) {
	source := credentials.Extend(ctx, dsn, func(f *credentials.Fields) { f.Parameters = []string{"cacert", "cert", "key"} })
	files, err := tlsfiles.Follow(source.DSN, dsn.Scheme, "cacert")
	if err != nil {
		return nil, err
	}
	return files.Config, nil
}

// Credentials is for a driver's quorum.Opener, which must pass the context and the DSN that it
// received. The returned function yields the DSN's current user and password, which change when a
// configuration file is reloaded. Use Credentials only if the driver calls that function each time
// it authenticates, and if the user does not determine which data the store uses.
func Credentials(ctx context.Context, dsn *url.URL) func() *url.Userinfo {
	source := credentials.Extend(ctx, dsn, func(f *credentials.Fields) {
		f.User = true
		f.KeepLogin = true
		f.KeepPassword = false
	})
	return func() *url.Userinfo { return source.DSN().User }
}

// LoginPause keeps a driver from repeating a rejected login for every call, which could make the server block the
// account or the host. The zero value is ready for concurrent use.
type LoginPause struct{ pause credentials.Pause }

// Do calls login and returns its error. If login keeps reporting rejections, further calls for the same user and
// password return the latest one for up to a few seconds, without calling login.
func (p *LoginPause) Do(user *url.Userinfo, login func() (rejected bool, err error)) error {
	if rejection := p.pause.Begin(user.String()); rejection != nil {
		return rejection
	}
	rejected, err := login()
	p.pause.End(err, rejected)
	return err
}
