package config_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/config"
	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/storekit/credentials"
	"github.com/quorumlock/quorum/internal/storekit/neterror"
	"github.com/quorumlock/quorum/stores/memstore"
)

// passwordStore is a client of a memory store. It needs a valid password to renew and inspect.
type passwordStore struct {
	quorum.Store
	source *credentials.Source
	valid  *sync.Map // by password: true, or the error of a login
}

func (s passwordStore) login() error {
	password, _ := s.source.DSN().User.Password()
	switch state, ok := s.valid.Load(password); {
	case !ok:
		return quorum.Undelivered(fmt.Errorf("wrong password: %w", fs.ErrPermission))
	case state != true:
		return quorum.Undelivered(state.(error))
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

	valid.Delete("second") // a server with one password has replaced it
	valid.Store("third", true)
	reload("db://app:third@host", "")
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

// A store that is down cannot show where credentials lead. Later, only a quorum of other stores could notice a swap.
func TestReloadDuringAnOutageAcceptsNoUnnoticedSwap(t *testing.T) {
	down, expired := errors.New("connection refused"), neterror.ExplainTLS(errors.New("remote error: tls: expired certificate"))
	revoked, expiredCA := errors.New("remote error: tls: revoked certificate"), x509.CertificateInvalidError{Reason: x509.Expired}
	hungUp := &neterror.TLSError{Err: io.EOF} // how Redis and etcd report a proxy whose server is down
	deletedToken := errors.New("Unexpected response code: 403 (ACL not found)")
	noSocket, firewall := &net.OpError{Op: "dial", Err: fs.ErrNotExist}, &net.OpError{Op: "dial", Err: fs.ErrPermission}
	slow := &fanout.TimeoutError{Limit: time.Second}
	const alone, withOthers = "db://app:%s@proxy", "[db://app:%s@proxy, memory://b, memory://c]"
	for name, row := range map[string]struct {
		stores   string
		old, new any // see passwordStore.valid
		want     error
	}{
		"the only store is down":             {alone, down, down, quorum.ErrInvalidOption},
		"only the current server is down":    {alone, down, true, quorum.ErrInvalidOption},
		"the current certificate expired":    {alone, expired, true, nil},
		"the current certificate is revoked": {alone, revoked, true, nil},
		"the current CA expired":             {alone, expiredCA, true, nil},
		"the proxy closes the connection":    {alone, hungUp, true, quorum.ErrInvalidOption},
		"the Consul token was deleted":       {alone, deletedToken, true, nil},
		"the Unix socket is gone":            {alone, noSocket, true, quorum.ErrInvalidOption},
		"a firewall denies the connection":   {alone, firewall, true, quorum.ErrInvalidOption},
		"only the new server is slow":        {withOthers, true, slow, quorum.ErrInvalidOption},
		"one of three stores is slow":        {withOthers, slow, slow, nil},
		"one of three stores is down":        {withOthers, down, down, nil},
		"two of three stores are down":       {"[db://app:%s@proxy, db://app:%[1]s@second, memory://c]", down, down, quorum.ErrInvalidOption},
		"one of three has a second server":   {withOthers, down, true, quorum.ErrInvalidOption},
	} {
		t.Run(name, func(t *testing.T) {
			var valid sync.Map
			opener := quorum.Opener{Schemes: []string{"db"}, Open: func(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
				return passwordStore{memstore.New(dsn.Query().Get("name")), credentials.Register(ctx, dsn, credentials.Fields{}), &valid}, nil
			}}
			path := write(t, "locks.yaml", patientStores+fmt.Sprintf(row.stores, "old"))
			set, err := config.Load(t.Context(), path, nil, opener, memstore.Opener())
			if err != nil {
				t.Fatal(err)
			}
			defer set.Close(t.Context())
			valid.Store("old", row.old)
			valid.Store("new", row.new)
			if err := os.WriteFile(path, []byte(patientStores+fmt.Sprintf(row.stores, "new")), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := set.Reload(nil); !errors.Is(err, row.want) || (err != nil && !strings.Contains(err.Error(), "try again when")) {
				t.Errorf("Reload = %v, want %v", err, row.want)
			}
		})
	}
}

func TestReloadComparesOtherStoresIfTheCurrentCredentialsOfOneAreGone(t *testing.T) {
	var valid, gone sync.Map
	a, b := memstore.New("db://a"), memstore.New("db://b")
	servers := map[string]quorum.Store{"a-1": a, "a-2": a, "b-1": b, "b-2": b, "elsewhere": memstore.New("db://b")}
	opener := quorum.Opener{Schemes: []string{"db"}, Open: func(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
		password, _ := dsn.User.Password()
		if _, ok := gone.Load(password); ok {
			return nil, fs.ErrNotExist
		}
		valid.Store(password, true)
		return passwordStore{servers[password], credentials.Register(ctx, dsn, credentials.Fields{}), &valid}, nil
	}}
	const stores = patientStores + "[db://app:%s@a, db://app:%s@b, memory://c]"
	path := write(t, "locks.yaml", fmt.Sprintf(stores, "a-1", "b-1"))
	set, err := config.Load(t.Context(), path, nil, opener, memstore.Opener())
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close(t.Context())
	gone.Store("a-1", true)
	reload := func(password string) error {
		if err := os.WriteFile(path, fmt.Appendf(nil, stores, "a-2", password), 0o600); err != nil {
			t.Fatal(err)
		}
		return set.Reload(nil)
	}
	if err := reload("elsewhere"); err == nil || !strings.Contains(err.Error(), "another server") {
		t.Errorf("Reload with credentials for another server = %v", err)
	}
	if err := reload("b-2"); err != nil {
		t.Error(err)
	}
}

// anonymousStore reports no ID for its server, like a Consul store whose token may not read it.
type anonymousStore struct{ passwordStore }

func (s anonymousStore) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	state, err := s.passwordStore.Inspect(ctx, r)
	state.Server = ""
	return state, err
}

func TestReloadRejectsCredentialsThatHideTheServer(t *testing.T) {
	var valid sync.Map
	opener := quorum.Opener{Schemes: []string{"db"}, Open: func(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
		password, _ := dsn.User.Password()
		valid.Store(password, true)
		store := passwordStore{memstore.New("db://proxy"), credentials.Register(ctx, dsn, credentials.Fields{}), &valid}
		if password == "restricted" {
			return anonymousStore{store}, nil
		}
		return store, nil
	}}
	path := write(t, "locks.yaml", patientStores+"db://app:full@proxy")
	set, err := config.Load(t.Context(), path, nil, opener)
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close(t.Context())
	if err := os.WriteFile(path, []byte(patientStores+"db://app:restricted@proxy"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := set.Reload(nil); !errors.Is(err, quorum.ErrInvalidOption) {
		t.Errorf("Reload = %v, want ErrInvalidOption", err)
	}
}

// loadRouted loads three stores that are in use, of which the first is selected by its password, initially "old".
// It returns a function that reloads the file with the password "new".
func loadRouted(t *testing.T, old, new quorum.Store) (reload func() error) {
	t.Helper()
	servers := map[string]quorum.Store{
		"old": old, "new": new, "b": memstore.New("db://b", memstore.Forgetful()), "c": memstore.New("db://c", memstore.Forgetful()),
	}
	opener := quorum.Opener{Schemes: []string{"db"}, Open: func(ctx context.Context, dsn *url.URL) (quorum.Store, error) {
		credentials.Register(ctx, dsn, credentials.Fields{})
		password, _ := dsn.User.Password()
		return servers[password], nil
	}}
	const stores = patientStores + "[db://app:%s@proxy, db://app:b@b, db://app:c@c]"
	path := write(t, "locks.yaml", fmt.Sprintf(stores, "old"))
	set, err := config.Load(t.Context(), path, nil, opener)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = set.Close(context.Background()) })
	locks := resource(t, set, config.Default)
	if err := must(locks.TryAcquire(t.Context(), "k")).Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, fmt.Appendf(nil, stores, "new"), 0o600); err != nil {
		t.Fatal(err)
	}
	return func() error { return set.Reload(nil) }
}

// The trials themselves make the other stores notice two servers under one name, after which neither votes.
func TestRepeatedReloadKeepsRejectingAnotherServer(t *testing.T) {
	empty := memstore.New("db://proxy", memstore.Forgetful())
	empty.Restart(false)
	reload := loadRouted(t, memstore.New("db://proxy", memstore.Forgetful()), empty)
	for attempt := range 10 {
		if err := reload(); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Fatalf("attempt %d: Reload = %v, want ErrInvalidOption", attempt+1, err)
		}
	}
}

// foreignStore has another quorum configuration. Like PostgreSQL, it then reports no ID for its server.
type foreignStore struct{ quorum.Store }

func (foreignStore) Inspect(context.Context, quorum.Request) (quorum.State, error) {
	return quorum.State{}, &quorum.RefusedError{Outcome: quorum.OutcomeMismatch}
}

func TestReloadRejectsCredentialsForAServerOfAnotherSet(t *testing.T) {
	reload := loadRouted(t, memstore.New("db://proxy"), foreignStore{memstore.New("db://proxy")})
	if err := reload(); !errors.Is(err, quorum.ErrInvalidOption) {
		t.Errorf("Reload = %v, want ErrInvalidOption", err)
	}
}

// promotedStore is like PostgreSQL after a failover: it reports the previous server's ID until its record has been read.
type promotedStore struct {
	*memstore.Store
	stale atomic.Bool
}

func (s *promotedStore) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	state, err := s.Store.Inspect(ctx, r)
	if s.stale.Swap(false) { // Locker.Inspect reads the record of a quarantined store next
		state.Server, state.Quarantine = "previous", true
	}
	return state, err
}

func TestReloadRotatesCredentialsAfterAFailover(t *testing.T) {
	store := &promotedStore{Store: memstore.New("db://proxy")}
	reload := loadRouted(t, store, store)
	store.Restart(true)
	store.stale.Store(true)
	if err := reload(); err != nil {
		t.Error(err)
	}
}
