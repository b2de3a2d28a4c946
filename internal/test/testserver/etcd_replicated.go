//go:build unix

package testserver

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
)

// EtcdMembers is an etcd cluster that implements [Replicated].
type EtcdMembers struct {
	Nodes []*EtcdNode

	t       testing.TB
	network *peerNetwork
}

// ReplicatedEtcd is like [EtcdCluster], but routes the traffic between members through proxies.
func ReplicatedEtcd(t testing.TB, members int, options ...EtcdOption) *EtcdMembers {
	t.Helper()
	network := &peerNetwork{links: map[string]peerLink{}}
	return &EtcdMembers{EtcdCluster(t, members, append(options, func(n *EtcdNode) { network.add(t, n) })...), t, network}
}

// Member implements [Replicated].
func (c *EtcdMembers) Member(i int) Process { return c.Nodes[i] }

// Isolate implements [Replicated].
func (c *EtcdMembers) Isolate(i int) { c.network.link(c.peerURL(i)).cut() }

// Reconnect implements [Replicated].
func (c *EtcdMembers) Reconnect(i int) { c.network.restore(c.peerURL(i)) }

func (c *EtcdMembers) peerURL(i int) string { return "http://" + c.Nodes[i].advertised }

// AwaitHealthy implements [Replicated].
func (c *EtcdMembers) AwaitHealthy() (leader int) {
	c.t.Helper()
	retry(c.t, "wait for a healthy etcd cluster", func() error {
		leader = -1
		for i, n := range c.Nodes {
			var status struct {
				Leader string
				Header struct {
					MemberID string `json:"member_id"`
				}
			}
			if err := errors.Join(n.checkReady(), request(http.MethodPost, "http://"+n.Addr+"/v3/maintenance/status", "{}", &status)); err != nil {
				return err
			}
			if status.Leader == status.Header.MemberID {
				leader = i
			}
		}
		if leader < 0 {
			return errors.New("no member is the leader")
		}
		return nil
	})
	return leader
}

// Remove implements [Replicated].
func (c *EtcdMembers) Remove(i int) {
	c.t.Helper()
	retry(c.t, "remove an etcd member", func() error {
		id, err := c.memberID(i)
		if err != nil || id == "" {
			return err
		}
		return c.administer(i, "remove", fmt.Sprintf(`{"ID": %q}`, id), nil)
	})
	c.Nodes[i].Stop()
}

// Add implements [Replicated].
func (c *EtcdMembers) Add(i int) {
	c.t.Helper()
	// etcd rejects the change until the other members have been connected for five seconds.
	retry(c.t, "add an etcd member", func() error {
		id, err := c.memberID(i)
		if err != nil || id != "" {
			return err
		}
		return c.administer(i, "add", fmt.Sprintf(`{"peerURLs": [%q]}`, c.peerURL(i)), nil)
	})
	c.Nodes[i].flags = append(c.Nodes[i].flags, "--initial-cluster-state=existing")
	c.Nodes[i].RestartFrom("")
}

// memberID returns the ID of a member, or "" if it has been removed.
func (c *EtcdMembers) memberID(i int) (string, error) {
	var list struct {
		Members []struct {
			ID       string
			PeerURLs []string
		}
	}
	err := c.administer(i, "list", `{"linearizable": true}`, &list)
	for _, m := range list.Members {
		if slices.Contains(m.PeerURLs, c.peerURL(i)) {
			return m.ID, err
		}
	}
	return "", err
}

// administer sends a request of the membership API to a member other than i.
func (c *EtcdMembers) administer(i int, verb, body string, result any) error {
	return request(http.MethodPost, "http://"+c.Nodes[(i+1)%len(c.Nodes)].Addr+"/v3/cluster/member/"+verb, body, result)
}
