package config_test

import (
	"context"
	"errors"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/config"
	"github.com/quorumlock/quorum/internal/storekit/credentials"
	"github.com/quorumlock/quorum/stores/memstore"
)

// passwordStore is a client of a memory store. It needs a valid password to renew and inspect.
type passwordStore struct {
	quorum.Store
	source *credentials.Source
	valid  *sync.Map
}

func (s passwordStore) login() error {
	password, _ := s.source.DSN().User.Password()
	if _, ok := s.valid.Load(password); !ok {
		return quorum.Undelivered(errors.New("wrong password"))
	}
	return nil
}

func (s passwordStore) Extend(ctx context.Context, r quorum.Request) (quorum.Grant, error) {
	if err := s.login(); err != nil {
		return quorum.Grant{}, err
	}
	return s.Store.Extend(ctx, r)
}

func (s passwordStore) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	if err := s.login(); err != nil {
		return quorum.State{}, err
	}
	return s.Store.(quorum.Inspector).Inspect(ctx, r)
}

// patientStores precedes the DSN in a file whose calls do not time out on a loaded machine.
const patientStores = "call_limit: 10s\nstores: "

func TestReloadRotatesCredentials(t *testing.T) {
	var valid sync.Map
	servers := map[string]quorum.Store{"host": memstore.New("db://host"), "elsewhere": memstore.New("db://elsewhere")}
	opener := quorum.Opener{Schemes: []string{"db"}, Open: func(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
		return passwordStore{servers[dsn.Host], credentials.Register(ctx, dsn, credentials.Fields{}), &valid}, nil
	}}
	valid.Store("first", true)
	path := write(t, "locks.yaml", patientStores+"db://app:first@host")
	set, err := config.Load(t.Context(), path, nil, opener)
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close(t.Context())
	lease := must(resource(t, set, config.Default).Acquire(t.Context(), "k", quorum.TTL(time.Minute)))
	reload := func(dsn, want string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(patientStores+dsn), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := set.Reload(nil); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Fatalf("Reload with %s = %v, want %q", dsn, err, want)
		}
	}
	renew := func() {
		t.Helper()
		if err := lease.Extend(t.Context(), time.Minute); err != nil {
			t.Fatal(err)
		}
	}

	reload("db://app:second@host", "not with the new ones")
	reload("db://other:first@host", "requires a restart")
	reload("db://app:second@elsewhere", "membership change")
	renew()

	valid.Store("second", true)
	reload("db://app:second@host", "")
	valid.Delete("first")
	renew()

	valid.Clear() // as in an outage, which must not block a rotation
	reload("db://app:third@host", "")
	valid.Store("third", true)
	renew()
}

// A proxy may select a server by the credentials, and Consul Enterprise selects a namespace by the token.
func TestReloadRejectsCredentialsForAnotherServer(t *testing.T) {
	var valid sync.Map
	east := memstore.New("db://proxy")
	servers := map[string]quorum.Store{"east-1": east, "east-2": east, "west": memstore.New("db://proxy")}
	opener := quorum.Opener{Schemes: []string{"db"}, Open: func(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
		password, _ := dsn.User.Password()
		valid.Store(password, true)
		return passwordStore{servers[password], credentials.Register(ctx, dsn, credentials.Fields{}), &valid}, nil
	}}
	path := write(t, "locks.yaml", patientStores+"db://app:east-1@proxy")
	set, err := config.Load(t.Context(), path, nil, opener)
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close(t.Context())
	for password, want := range map[string]error{"west": quorum.ErrInvalidOption, "east-2": nil} {
		if err := os.WriteFile(path, []byte(patientStores+"db://app:"+password+"@proxy"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := set.Reload(nil); !errors.Is(err, want) {
			t.Errorf("Reload with the password %s = %v, want %v", password, err, want)
		}
	}
}
