package pgstore

import (
	"crypto/tls"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
)

// keepCertificate stores the client certificate in c. Otherwise pgx reads its files during each
// handshake, and the configuration that [reload] falls back to would fail whenever they are invalid.
func keepCertificate(c *pgconn.Config, query url.Values) {
	certificate, err := tls.LoadX509KeyPair(
		certificateFile(query, "sslcert", "PGSSLCERT", "postgresql.crt"),
		certificateFile(query, "sslkey", "PGSSLKEY", "postgresql.key"))
	if err != nil { // there are no such files, or only pgx can find them or decrypt the key
		return
	}
	for _, attempt := range slices.Concat(hostsOf(c)...) {
		if !plaintext(attempt) {
			attempt.TLSConfig.Certificates = []tls.Certificate{certificate}
		}
	}
}

// certificateFile returns the file that pgx uses for a parameter, or "" if that is not known.
func certificateFile(query url.Values, parameter, variable, defaultName string) string {
	if file, ok := setting(query, parameter, variable); ok {
		return file
	}
	home, err := os.UserHomeDir()
	if err != nil || runtime.GOOS == "windows" { // pgx uses another directory there
		return ""
	}
	return filepath.Join(home, ".postgresql", defaultName)
}

// impliedSSLMode returns the sslmode that the configured certificates imply, or "" if there are none or the user has
// chosen a mode. The default of pgx would verify nothing, and fall back to plaintext.
func impliedSSLMode(query url.Values) string {
	mode, _ := setting(query, "sslmode", "PGSSLMODE")
	authority, _ := setting(query, "sslrootcert", "PGSSLROOTCERT")
	client, _ := setting(query, "sslcert", "PGSSLCERT")
	switch {
	case mode != "", query.Get("ssl") == "true": // the latter means sslmode=require
		return ""
	case authority != "":
		return "verify-full"
	case client != "":
		return "require"
	}
	return ""
}
