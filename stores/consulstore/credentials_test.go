package consulstore_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/storekit/request"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/consulstore"
)

func TestRotatedTokenAppliesToRunningStore(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	old, next := restrictedToken(t, node, "quorum", "old"), restrictedToken(t, node, "quorum", "next")
	declareNew(t, store(t, tokenClient(t, node, old)))
	file := filepath.Join(t.TempDir(), "token")
	write := func(token string) {
		if err := os.WriteFile(file, []byte(token+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(old)
	inline, rotate := acceptance.OpenRotatable(t, consulstore.Opener(), "consul://:"+old+"@"+node.Addr)
	fromFile := acceptance.MustOpen(t, consulstore.Opener(), "consul://"+node.Addr+"?token_file="+file)
	first, second := longRequest("first"), longRequest("second")
	acceptance.MustAcquire(t, inline, first)
	acceptance.MustAcquire(t, fromFile, second)

	rotate("consul://:" + next + "@" + node.Addr)
	write(next)
	token, _, err := tokenClient(t, node, old).ACL().TokenReadSelf(nil)
	if err == nil {
		_, err = tokenClient(t, node, management).ACL().TokenDelete(token.AccessorID, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	acceptance.AwaitRenewal(t, inline, first)
	acceptance.AwaitRenewal(t, fromFile, second)
}

func TestReplacedCertificatesApplyToRunningStore(t *testing.T) {
	t.Parallel()
	c := testserver.NewCertificates(t)
	node := testserver.Consul(t, testserver.ConsulTLS(c.CA, c.Server.Cert, c.Server.Key))
	declareNew(t, store(t, client(t, node.Addr)))
	s := acceptance.MustOpen(t, consulstore.Opener(), "consuls://"+node.AddrTLS+"?ca="+c.CA+"&cert="+c.Client.Cert+"&key="+c.Client.Key)
	r := longRequest("k")
	acceptance.MustAcquire(t, s, r)
	c.Replace(t)
	node.Restart()
	acceptance.AwaitRenewal(t, s, r)
}

func TestMissingTokenIsARejectedLogin(t *testing.T) {
	t.Parallel()
	node := testserver.Consul(t, testserver.ConsulTokens(management))
	s := acceptance.MustOpen(t, consulstore.Opener(), "consul://"+node.Addr+"?min-ttl=1s")
	var err error
	await(t, "the server to reject the login", func() bool {
		_, err = s.Acquire(t.Context(), voteRequest("k", owner()))
		return errors.Is(err, request.ErrLoginRejected)
	})
	if !strings.Contains(err.Error(), "the DSN has none") {
		t.Errorf("Acquire = %v, want the missing token as the cause", err)
	}
}
