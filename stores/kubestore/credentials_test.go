package kubestore_test

import (
	"os"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/acceptance"
	"github.com/quorumlock/quorum/internal/testserver"
)

// The store starts with a token and a CA that are no longer valid.
func TestReplacedCredentialsApplyToRunningStore(t *testing.T) {
	t.Parallel()
	holder, node := fresh(t)
	r := voteRequest("k", acceptance.Owner())
	acceptance.MustAcquire(t, holder, r)
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	write := func(path, text string) {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	ca, file := testserver.NewCertificates(t).CA, node.Kubeconfig("revoked")
	write(file, strings.Replace(read(file), node.CA, ca, 1))
	s := open(t, file)
	if _, err := s.Extend(t.Context(), r); err == nil {
		t.Fatal("Extend succeeded with the wrong CA")
	}
	write(ca, read(node.CA))
	acceptance.Await(t, "the server to reject the token", func() bool {
		_, err := s.Extend(t.Context(), r)
		return err != nil && !strings.Contains(err.Error(), "x509")
	})
	write(file, strings.Replace(read(file), "revoked", node.Admin, 1))
	acceptance.AwaitRenewal(t, s, r)
}
