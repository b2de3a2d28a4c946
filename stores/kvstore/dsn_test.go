package kvstore_test

import (
	"errors"
	"net/url"
	"path/filepath"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/credentials"
	"github.com/quorumlock/quorum/stores/kvstore"
)

func parse(t *testing.T, dsn string) *url.URL {
	u, err := url.Parse(dsn)
	check(t, err)
	return u
}

func TestUnknownParametersAreRejected(t *testing.T) {
	check(t, kvstore.CheckParameters(parse(t, "mydb://db?name=a&table=t"), "table"))
	if err := kvstore.CheckParameters(parse(t, "mydb://db?name=a&tabel=t"), "table"); !errors.Is(err, quorum.ErrInvalidOption) {
		t.Errorf("CheckParameters = %v", err)
	}
}

func TestTLSConfigReadsTheFilesOfTheDSN(t *testing.T) {
	config, err := kvstore.TLSConfig(t.Context(), parse(t, "mydb://db"))
	if check(t, err); config().RootCAs != nil || config().InsecureSkipVerify {
		t.Error("a DSN without files does not use the system's roots")
	}
	missing := url.QueryEscape(filepath.Join(t.TempDir(), "ca.pem"))
	if _, err := kvstore.TLSConfig(t.Context(), parse(t, "mydb://db?cacert="+missing)); !errors.Is(err, quorum.ErrInvalidOption) {
		t.Errorf("TLSConfig with a missing file = %v", err)
	}
}

func TestCredentialsFollowARotation(t *testing.T) {
	const from, to = "mydb://app:old@db?name=a", "mydb://app:new@db?name=a"
	ctx, registry := credentials.Collect(t.Context())
	user := kvstore.Credentials(ctx, parse(t, from))
	if !registry["a"].Rotates(from, to) {
		t.Fatal("the password cannot be rotated")
	}
	if registry["a"].Rotate(to); user().String() != "app:new" {
		t.Errorf("the user is %v after a rotation", user())
	}
}
