//go:build unix

package kubestore_test

import (
	"context"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/kubestore"
)

// namespaceDSNs returns the DSNs of three namespaces of one API server, which count as
// three servers.
func namespaceDSNs(kubeconfig string) (dsns []string) {
	for i := range 3 {
		query := url.Values{"kubeconfig": {kubeconfig}, "name": {fmt.Sprint("node", i)}}
		dsns = append(dsns, fmt.Sprintf("kube://space-%d?%s", i, query.Encode()))
	}
	return dsns
}

func openSet(ctx context.Context, dsns []string) (*quorum.CombinedStore, error) {
	return quorum.Open(ctx, dsns, kubestore.Opener())
}

// TestAcceptanceSuite runs the checks that every set of stores has to pass.
func TestAcceptanceSuite(t *testing.T) {
	t.Parallel()
	node := testserver.Leases(t)
	c := client(t, node, nil)
	n := 0
	acceptance.Suite{
		New: func(t *testing.T) (members []acceptance.Member) {
			for range 3 {
				n++
				space := fmt.Sprint("suite-", n)
				s := open(t, node.Kubeconfig(node.Admin), "namespace", space, "name", fmt.Sprint("node", n%3))
				members = append(members, acceptance.Member{Store: s, Forget: func() {
					if err := c.Delete().Namespace(space).Resource("leases").Do(t.Context()).Error(); err != nil {
						t.Fatal(err)
					}
				}})
			}
			return members
		},
		TTL: 2 * time.Second,
	}.Run(t)
}

// TestTenProcessesNeverOverlap runs ten processes that compete for one lock while the API server
// is killed and restarted.
func TestTenProcessesNeverOverlap(t *testing.T) {
	soak := acceptance.Soak{
		Processes: 10, Rounds: 4, Open: openSet,
		Options: []quorum.Option{
			quorum.TTL(8 * time.Second), quorum.MaxTTL(8 * time.Second), quorum.CallLimit(2 * time.Second),
			quorum.Backoff(100*time.Millisecond, 400*time.Millisecond),
		},
	}
	if !acceptance.Worker() {
		node := testserver.Leases(t)
		soak.DSNs = namespaceDSNs(node.Kubeconfig(node.Admin))
		soak.InjectFaults = func(entered func() int) {
			acceptance.Poll(t, time.Minute, "a third of the work", func() bool { return entered() >= 12 })
			node.Restart()
		}
	}
	soak.Run(t)
}

// TestTakeoverAndHandoverBetweenProcesses kills one holder, and has another hand its lease over to a second process.
func TestTakeoverAndHandoverBetweenProcesses(t *testing.T) {
	t.Parallel()
	p := acceptance.TakeOver{Open: openSet, Options: []quorum.Option{
		quorum.TTL(6 * time.Second), quorum.MaxTTL(6 * time.Second), quorum.CallLimit(time.Second),
	}}
	if !acceptance.Worker() {
		node := testserver.Leases(t)
		p.DSNs = namespaceDSNs(node.Kubeconfig(node.Admin))
	}
	p.Run(t)
}
