//go:build unix

package kvstore_test

import (
	"fmt"
	"io/fs"
	"net/url"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/credentials"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kvstore"
)

func TestBasicOperations(t *testing.T) {
	server := memkv.New(time.Now)
	acceptance.BasicOperations(t, func() quorum.Store { return open(t, "a", server, kvstore.Config{}) })
}

// A driver may notice that its server is read-only on every request, or only when it writes.
func TestUnwritableStoreIsUnavailable(t *testing.T) {
	readOnly := fmt.Errorf("%w: use the primary", quorum.ErrNotWritable)
	for name, fault := range map[string]faults{"writes": {write: readOnly}, "all requests": {read: readOnly, write: readOnly}} {
		t.Run(name, func(t *testing.T) {
			d := &failing{Driver: memkv.New(time.Now)}
			acceptance.Unwritable{
				Store: open(t, "a", d, kvstore.Config{}), Remedy: "use the primary",
				Reject: func() { d.inject(fault) }, Accept: func() { d.inject(faults{}) },
			}.Run(t)
		})
	}
}

func TestReadOnlyAccountSeesAnAvailableStore(t *testing.T) {
	server := memkv.New(time.Now)
	reader := &failing{Driver: server}
	reader.inject(faults{write: fs.ErrPermission})
	acceptance.ReadOnlyAccount(t, open(t, "a", server, kvstore.Config{}), open(t, "a", reader, kvstore.Config{}))
}

func TestInspectReportsWaiters(t *testing.T) {
	acceptance.InspectWaiters(t, newScene(t).other, func(ticket int64) quorum.Request {
		r := request("k")
		r.Wait, r.Ticket, r.Keep, r.Claim = quorum.WaitTake, ticket, time.Minute, time.Second
		return r
	})
}

func TestValuesExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, "a", memkv.New(time.Now), kvstore.Config{})
		acceptance.DeclareNew(t, s, request(""))
		acceptance.ValueExpiry{Store: s, Request: request, Advance: time.Sleep, Clean: func() { check(t, s.Clean(t.Context())) }}.Run(t)
	})
}

func TestOnlyThePartsThatADriverFollowsCanRotate(t *testing.T) {
	ca := url.QueryEscape(testserver.NewCertificates(t).CA)
	const from, newPassword = "mydb://app:old@db?name=a", "mydb://app:new@db?name=a"
	newCA := from + "&cacert=" + ca
	ctx, registry := credentials.Collect(t.Context())
	config, err := kvstore.TLSConfig(ctx, parse(t, from))
	check(t, err)
	if registry["a"].Rotates(from, newPassword) {
		t.Error("a new password is accepted, but the driver would not use it")
	}
	kvstore.Credentials(ctx, parse(t, from))
	if !registry["a"].Rotates(from, newPassword) || !registry["a"].Rotates(from, newCA) {
		t.Fatal("the password or the CA file cannot be rotated")
	}
	if registry["a"].Rotate(newCA); config().RootCAs == nil {
		t.Error("the new CA file is not used")
	}
}
