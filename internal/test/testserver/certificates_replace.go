//go:build unix

package testserver

import (
	"os"
	"testing"
)

// Replace overwrites the CA, server and client files with those of another authority.
func (c *Certificates) Replace(t testing.TB) {
	t.Helper()
	next := NewCertificates(t)
	for path, source := range map[string]string{
		c.CA: next.CA, c.Server.Cert: next.Server.Cert, c.Server.Key: next.Server.Key, c.Client.Cert: next.Client.Cert, c.Client.Key: next.Client.Key,
	} {
		if err := os.Rename(source, path); err != nil {
			t.Fatal(err)
		}
	}
}
