//go:build unix

package tlsfiles_test

import (
	"crypto/tls"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/quorumlock/quorum/internal/storekit/tlsfiles"
	"github.com/quorumlock/quorum/internal/test/testserver"
)

func replace(t *testing.T, path, source string) {
	t.Helper()
	text, err := os.ReadFile(source)
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// handshake connects to a local server, expecting it to be host, and returns the user in the client's certificate.
func handshake(t *testing.T, config *tls.Config, host string, serverFiles testserver.KeyPair) (user string, err error) {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(serverFiles.Cert, serverFiles.Key)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(testserver.Host(), "0"))
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	near, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	server := tls.Server(far, &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert, SessionTicketsDisabled: true})
	done := make(chan struct{})
	go func() { // ends with the handshake, or when the connection is closed
		defer close(done)
		_ = server.Handshake()
	}()
	config = config.Clone()
	config.ServerName = host
	err = tls.Client(near, config).Handshake()
	_ = near.Close()
	<-done
	for _, c := range server.ConnectionState().PeerCertificates {
		user = c.Subject.CommonName
	}
	return user, err
}

func TestNewConnectionsUseReplacedClientCertificate(t *testing.T) {
	c := testserver.NewCertificates(t)
	shared, err := config(t, "safe://h?ca="+c.CA+"&cert="+c.Client.Cert+"&key="+c.Client.Key)
	if err != nil {
		t.Fatal(err)
	}
	want := func(when, user string) {
		t.Helper()
		if got, err := handshake(t, shared, "127.0.0.1", c.Server); got != user || err != nil {
			t.Errorf("%s: user %q (%v), want %q", when, got, err, user)
		}
	}
	want("initially", "client")
	replace(t, c.Client.Cert, c.Admin.Cert)
	want("before the key is replaced", "client")
	replace(t, c.Client.Key, c.Admin.Key)
	want("after the replacement", "postgres")
}

func TestNewConnectionsUseReplacedCA(t *testing.T) {
	old, next := testserver.NewCertificates(t), testserver.NewCertificates(t)
	files, err := tlsfiles.Follow(func() *url.URL { return &url.URL{Scheme: "safe", RawQuery: "ca=" + old.CA} }, "safe", "ca")
	if err != nil {
		t.Fatal(err)
	}
	want := func(when, host string, server *testserver.Certificates, trusted bool) {
		t.Helper()
		if _, err := handshake(t, files.Config(), host, server.Server); (err == nil) != trusted {
			t.Errorf("%s: %v, want trusted = %v", when, err, trusted)
		}
	}
	want("old server", "127.0.0.1", old, true)
	want("new server before the replacement", "127.0.0.1", next, false)
	replace(t, old.CA, next.CA)
	want("new server", "127.0.0.1", next, true)
	want("old server after the replacement", "127.0.0.1", old, false)
	want("wrong IP address", "192.0.2.1", next, false)
	want("wrong host name", "other.example", next, false)
	replace(t, old.CA, os.DevNull)
	want("new server while the file is empty", "127.0.0.1", next, true)
	want("old server while the file is empty", "127.0.0.1", old, false)
}

func TestRelativePathsIgnoreLaterWorkingDirectory(t *testing.T) {
	own, other := testserver.NewCertificates(t), testserver.NewCertificates(t)
	enter := func(ca string, pair testserver.KeyPair) string {
		dir := t.TempDir()
		t.Chdir(dir)
		replace(t, "ca.pem", ca)
		replace(t, "cert.pem", pair.Cert)
		replace(t, "key.pem", pair.Key)
		return dir
	}
	first := enter(own.CA, own.Client)
	files, err := tlsfiles.Follow(func() *url.URL { return &url.URL{Scheme: "safe", RawQuery: "ca=ca.pem&cert=cert.pem&key=key.pem"} }, "safe", "ca")
	if err != nil {
		t.Fatal(err)
	}
	enter(other.CA, own.Admin)
	if _, err := handshake(t, files.Config(), "127.0.0.1", other.Server); err == nil {
		t.Error("the CA in the new working directory is trusted")
	}
	if user, err := handshake(t, files.Config(), "127.0.0.1", own.Server); user != "client" || err != nil {
		t.Errorf("user %q (%v), want client", user, err)
	}
	replace(t, filepath.Join(first, "ca.pem"), other.CA)
	if _, err := handshake(t, files.Config(), "127.0.0.1", other.Server); err != nil {
		t.Errorf("after the original CA file was replaced: %v", err)
	}
}
