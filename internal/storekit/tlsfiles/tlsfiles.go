// Package tlsfiles builds a client's TLS configuration from the PEM files in a DSN.
//
// The files are read again for new connections, so that they can be replaced under a running client.
// While a file is missing or invalid, as it may be during a replacement, its last valid contents apply.
// Anything other than a regular file, such as a named pipe, is read only once.
package tlsfiles

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/quorumlock/quorum"
)

// Files holds the PEM files of a DSN. It is safe for concurrent use.
type Files struct {
	dsn func() *url.URL // returns the current DSN
	ca  string          // the name of the parameter
	dir string          // the working directory when Follow was called, or empty if it is unknown

	// The last valid contents.
	roots atomic.Pointer[x509.CertPool]
	pair  atomic.Pointer[tls.Certificate]
}

// Follow reads the files of a DSN whose scheme is secure, and whose paths may change. For other schemes it
// returns nil, and the DSN must not name any files. ca is the name of the parameter whose file replaces the
// system's root certificates. The parameters cert and key name the client certificate and its private key.
func Follow(current func() *url.URL, secure, ca string) (*Files, error) {
	dsn := current()
	query := dsn.Query()
	if dsn.Scheme != secure {
		if query.Has(ca) || query.Has("cert") || query.Has("key") {
			return nil, fmt.Errorf("%w: %s, cert and key require TLS; use %s:// instead of %s://", quorum.ErrInvalidOption, ca, secure, dsn.Scheme)
		}
		return nil, nil
	}
	f := &Files{dsn: current, ca: ca}
	cert, key := query.Get("cert"), query.Get("key")
	f.dir, _ = os.Getwd()
	if err := f.readRoots(query.Get(ca)); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", quorum.ErrInvalidOption, ca, err)
	}
	if (cert == "") != (key == "") {
		return nil, fmt.Errorf("%w: cert and key must be specified together", quorum.ErrInvalidOption)
	}
	if err := f.readPair(cert, key); err != nil {
		return nil, fmt.Errorf("%w: cert and key: %w", quorum.ErrInvalidOption, err)
	}
	return f, nil
}

// Config returns a new configuration with the current contents of the files. Call it for each connection.
//
// A shared configuration cannot follow the CA file. It would have to replace the standard verification
// with a callback, and crypto/tls does not tell that callback which IP address was dialed.
func (f *Files) Config() *tls.Config {
	if ca, ok := f.rereadable(f.dsn().Query().Get(f.ca)); ok {
		_ = f.readRoots(ca) // the last valid contents apply
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: f.roots.Load()}
	if f.dsn().Query().Get("cert") != "" {
		config.GetClientCertificate = f.clientCertificate
	}
	return config
}

func (f *Files) clientCertificate(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	query := f.dsn().Query()
	cert, certOK := f.rereadable(query.Get("cert"))
	if key, keyOK := f.rereadable(query.Get("key")); certOK && keyOK {
		_ = f.readPair(cert, key) // the last valid contents apply
	}
	if pair := f.pair.Load(); pair != nil && request.SupportsCertificate(pair) == nil {
		return pair, nil
	}
	return &tls.Certificate{}, nil // like crypto/tls, let the server decide whether it needs one
}

// rereadable returns the path at which to read a file again, and whether it is a regular file. Opening a
// named pipe would block until it has another writer.
func (f *Files) rereadable(path string) (string, bool) {
	if path == "" {
		return "", true
	}
	if !filepath.IsAbs(path) {
		if f.dir == "" {
			return "", false
		}
		path = f.dir + string(filepath.Separator) + path // filepath.Join would misread ".." after a symbolic link
	}
	info, err := os.Stat(path)
	return path, err == nil && info.Mode().IsRegular()
}

func (f *Files) readRoots(ca string) error {
	if ca == "" {
		f.roots.Store(nil)
		return nil
	}
	text, err := os.ReadFile(ca)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return fmt.Errorf("%s contains no PEM certificate", ca)
	}
	f.roots.Store(roots)
	return nil
}

func (f *Files) readPair(cert, key string) error {
	if cert == "" {
		return nil
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err == nil {
		f.pair.Store(&pair)
	}
	return err
}
