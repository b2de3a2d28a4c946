//go:build linux

package pgstore

import (
	"encoding/pem"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/quorumlock/quorum/internal/test/testserver"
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
	expect("a service, which overrides the environment", "&service=app&servicefile="+services, c.Client.Cert)
}

func TestCertificatesImplyTLSUnlessAModeIsChosen(t *testing.T) {
	c, home := testserver.NewCertificates(t), t.TempDir()
	t.Setenv("HOME", home)
	services := "[ca]\nsslrootcert=" + c.CA + "\n[prefer]\nsslmode=prefer\n[other]\nuser=app\n"
	if err := os.WriteFile(filepath.Join(home, ".pg_service.conf"), []byte(services), 0o600); err != nil {
		t.Fatal(err)
	}
	ca := "sslrootcert=" + c.CA
	for name, tc := range map[string]struct {
		parameters, variable, value string
		encrypts, verifiesHost      bool
	}{
		"no certificate":                {},
		"an empty CA":                   {parameters: "sslrootcert="},
		"a CA":                          {parameters: ca, encrypts: true, verifiesHost: true},
		"a CA in the environment":       {variable: "PGSSLROOTCERT", value: c.CA, encrypts: true, verifiesHost: true},
		"a CA in a service":             {parameters: "service=ca", encrypts: true, verifiesHost: true},
		"a service without a mode":      {parameters: ca + "&service=other", encrypts: true, verifiesHost: true},
		"a client certificate":          {parameters: "sslcert=" + c.Client.Cert + "&sslkey=" + c.Client.Key, encrypts: true},
		"a mode in the DSN":             {parameters: ca + "&sslmode=verify-ca", encrypts: true},
		"ssl=true":                      {parameters: ca + "&ssl=true", encrypts: true},
		"a mode in the environment":     {parameters: ca, variable: "PGSSLMODE", value: "prefer"},
		"a mode in a service":           {parameters: ca + "&service=prefer"},
		"a mode in the default service": {parameters: ca, variable: "PGSERVICE", value: "prefer"},
	} {
		t.Run(name, func(t *testing.T) {
			if tc.variable != "" {
				t.Setenv(tc.variable, tc.value)
			}
			config, err := parseConfig(url.URL{Scheme: "postgres", Host: "db", Path: "/locks", RawQuery: tc.parameters})
			if err != nil {
				t.Fatal(err)
			}
			attempts := hostsOf(&config.ConnConfig.Config)[0]
			encrypts, verifiesHost := !slices.ContainsFunc(attempts, plaintext), !attempts[0].TLSConfig.InsecureSkipVerify
			if encrypts != tc.encrypts || verifiesHost != tc.verifiesHost {
				t.Errorf("always encrypts: %v, verifies the host: %v; want %v and %v", encrypts, verifiesHost, tc.encrypts, tc.verifiesHost)
			}
		})
	}
}
