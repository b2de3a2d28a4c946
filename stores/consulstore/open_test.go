package consulstore_test

import (
	"errors"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

func TestDefaultNamesDistinguishKeyspaces(t *testing.T) {
	acceptance.WantStoreNames(t, consulstore.Opener(), map[string]string{
		"consul://h":                            "consul://h",
		"consul://h/":                           "consul://h",
		"consul://:secret@h:1?min-ttl=1s":       "consul://h:1",
		"consul://h?prefix=quorum":              "consul://h",
		"consul://h:1?prefix=other&dc=west":     "consul://h:1?dc=west&prefix=other",
		"consuls://h:1?prefix=other&name=first": "first",
		"consul://[::1]:8500":                   "consul://[::1]:8500",
	})
}

func TestOpenerRejectsInvalidDSNs(t *testing.T) {
	for dsn, want := range map[string]error{
		"consul:h":                       quorum.ErrInvalidOption,
		"consul:///x":                    quorum.ErrInvalidOption,
		"consul://h/path":                quorum.ErrInvalidOption,
		"consul://h?retries=3":           quorum.ErrInvalidOption,
		"consul://h?ca=ca.pem":           quorum.ErrInvalidOption, // the token would be sent unencrypted
		"consul://h?prefix=a:b":          quorum.ErrInvalidOption,
		"consul://h?prefix=a//b":         quorum.ErrInvalidOption,
		"consul://h?min-ttl=10ms":        quorum.ErrInvalidOption,
		"consul://h?ns=team":             quorum.ErrUnsupported,
		"consul://h?partition=p":         quorum.ErrUnsupported,
		"consuls://h?ca=/does/not/exist": quorum.ErrInvalidOption,
		"consuls://h?cert=/x":            quorum.ErrInvalidOption,
	} {
		u, err := url.Parse(dsn)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := consulstore.Opener().Open(t.Context(), u); !errors.Is(err, want) {
			t.Errorf("Open(%s) = %v, want %v", dsn, err, want)
		}
	}
}

func TestInvalidOptionsFailImmediately(t *testing.T) {
	c := client(t, testserver.RefusingAddr(t))
	for name, make := range map[string]func() (*consulstore.Store, error){
		"no name":    func() (*consulstore.Store, error) { return consulstore.New("", c) },
		"no client":  func() (*consulstore.Store, error) { return consulstore.New("a", nil) },
		"no option":  func() (*consulstore.Store, error) { return consulstore.New("a", c, nil) },
		"no prefix":  func() (*consulstore.Store, error) { return consulstore.New("a", c, consulstore.Prefix("")) },
		"a colon":    func() (*consulstore.Store, error) { return consulstore.New("a", c, consulstore.Prefix("a:b")) },
		"two dots":   func() (*consulstore.Store, error) { return consulstore.New("a", c, consulstore.Prefix("a/../b")) },
		"no TTL":     func() (*consulstore.Store, error) { return consulstore.New("a", c, consulstore.MinTTL(0)) },
		"datacenter": func() (*consulstore.Store, error) { return consulstore.New("a", c, consulstore.Datacenter("")) },
	} {
		if _, err := make(); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("%s: %v, want ErrInvalidOption", name, err)
		}
	}
}

// Without the leading colon, an ACL token is parsed as a user name. It would not be sent, and it
// would appear in errors.
func TestTokenAsUserNameIsRejected(t *testing.T) {
	_, err := quorum.Open(t.Context(), []string{"consul://hunter2@" + testserver.RefusingAddr(t)}, consulstore.Opener())
	if !errors.Is(err, quorum.ErrInvalidOption) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("Open = %v, want ErrInvalidOption without the token", err)
	}
}

func TestOpenerIgnoresTheTokenFileVariable(t *testing.T) {
	t.Setenv("CONSUL_HTTP_TOKEN_FILE", filepath.Join(t.TempDir(), "missing"))
	acceptance.MustOpen(t, consulstore.Opener(), "consul://"+testserver.RefusingAddr(t))
}
