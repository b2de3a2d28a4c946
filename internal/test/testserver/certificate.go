//go:build unix

package testserver

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Certificates holds the paths of the PEM files of a certificate authority and the certificates
// that it issued.
type Certificates struct {
	// CA is the authority's certificate. OtherCA belongs to an unrelated authority.
	CA, OtherCA string
	// Server is valid for loopback addresses and for client authentication. Client identifies the
	// user "client", and Expired is an expired certificate for the same user.
	Server, Client, Expired, Admin KeyPair
}

// KeyPair is a certificate and its private key.
type KeyPair struct{ Cert, Key string }

// NewCertificates creates files that the server user can read and that are removed when the test ends.
func NewCertificates(t testing.TB) *Certificates {
	t.Helper()
	dir := serverDir(t)
	ca, signer := issue(t, dir, "ca", &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}, nil)
	other, _ := issue(t, dir, "other", &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}, nil)
	both := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	server, _ := issue(t, dir, "server", &x509.Certificate{
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1), net.ParseIP(Host())}, ExtKeyUsage: both,
	}, signer)
	client, _ := issue(t, dir, "client", &x509.Certificate{ExtKeyUsage: both[1:]}, signer)
	admin, _ := issue(t, dir, "postgres", &x509.Certificate{ExtKeyUsage: both[1:]}, signer)
	expired, _ := issue(t, dir, "expired", &x509.Certificate{
		Subject: pkix.Name{CommonName: "client"}, ExtKeyUsage: both[1:], NotAfter: time.Now().Add(-time.Hour),
	}, signer)
	return &Certificates{CA: ca.Cert, OtherCA: other.Cert, Server: server, Client: client, Expired: expired, Admin: admin}
}

// authority signs certificates.
type authority struct {
	about *x509.Certificate
	key   ed25519.PrivateKey
}

// issue writes a certificate and its key. If signer is nil, the certificate is self-signed.
func issue(t testing.TB, dir, name string, about *x509.Certificate, signer *authority) (KeyPair, *authority) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	about.SerialNumber = big.NewInt(time.Now().UnixNano())
	about.NotBefore = time.Now().Add(-24 * time.Hour)
	if about.NotAfter.IsZero() {
		about.NotAfter = time.Now().Add(24 * time.Hour)
	}
	if about.Subject.CommonName == "" {
		about.Subject.CommonName = name
	}
	self := &authority{about, private}
	if signer == nil {
		signer = self
	}
	cert, err := x509.CreateCertificate(rand.Reader, about, signer.about, public, signer.key)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	pair := KeyPair{filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")}
	if err := errors.Join(writePEM(pair.Cert, "CERTIFICATE", cert), writePEM(pair.Key, "PRIVATE KEY", key)); err != nil {
		t.Fatal(err)
	}
	return pair, self
}

// writePEM writes a file that the server user can read.
func writePEM(path, kind string, der []byte) error {
	err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
	if id := serverUser(); err == nil && id != nil {
		err = os.Chown(path, int(id.Uid), int(id.Gid))
	}
	return err
}
