//go:build linux

package pgstore

import (
	"encoding/pem"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorumlock/quorum/internal/testserver"
)

// A configuration without the certificate would fail while the files are invalid during a rotation.
func TestCertificateIsKeptWhereverItIsConfigured(t *testing.T) {
	c, home := testserver.NewCertificates(t), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	decode := func(file string) *pem.Block {
		text, err := os.ReadFile(file)
		must(err)
		block, _ := pem.Decode(text)
		return block
	}
	// expect checks that the DSN keeps the certificate in the given file, or none if that is empty.
	expect := func(source, parameters, file string) {
		t.Helper()
		config, err := parseConfig(url.URL{Scheme: "postgres", Host: "db", Path: "/locks", RawQuery: "sslmode=require" + parameters})
		must(err)
		kept := config.ConnConfig.TLSConfig.Certificates
		if (len(kept) == 0) != (file == "") || file != "" && !slices.Equal(kept[0].Certificate[0], decode(file).Bytes) {
			t.Errorf("%s: kept %d certificates, want the one in %q", source, len(kept), file)
		}
	}
	for _, name := range []string{"PGSSLCERT", "PGSSLKEY", "PGSSLPASSWORD", "PGSERVICE"} {
		t.Setenv(name, "")
	}
	t.Setenv("HOME", home)
	expect("nowhere", "", "")

	must(os.Mkdir(filepath.Join(home, ".postgresql"), 0o700))
	must(os.Symlink(c.Server.Cert, filepath.Join(home, ".postgresql", "postgresql.crt")))
	must(os.Symlink(c.Server.Key, filepath.Join(home, ".postgresql", "postgresql.key")))
	expect("the home directory", "", c.Server.Cert)

	t.Setenv("PGSSLCERT", c.Admin.Cert)
	t.Setenv("PGSSLKEY", c.Admin.Key)
	expect("the environment", "", c.Admin.Cert)
	expect("the DSN", "&sslcert="+c.Client.Cert+"&sslkey="+c.Client.Key, c.Client.Cert)
	expect("a DSN that turns it off", "&sslcert=&sslkey=", "")

	services := filepath.Join(home, "services")
	must(os.WriteFile(services, []byte("[app]\nsslcert="+c.Client.Cert+"\nsslkey="+c.Client.Key+"\n"), 0o600))
	expect("a service, which overrides the environment", "&service=app&servicefile="+services, "")
}
