package topology

import (
	"fmt"
	"slices"
	"strings"
	"sync"
)

// Servers tracks the server behind each member to detect duplicates, such as localhost:6379 and 127.0.0.1:6379. One
// server under two names would have two votes, so the member that is seen second does not vote.
type Servers struct {
	mu          sync.RWMutex
	byMember    []string // comma-separated if a member has several servers
	duplicateOf []int    // the other member that is the same server, or -1
}

// NewServers returns the Servers of a set with n members.
func NewServers(n int) *Servers {
	return &Servers{byMember: make([]string, n), duplicateOf: slices.Repeat([]int{-1}, n)}
}

// Register records the server that responded for member i. It returns the member that i
// duplicates, or -1.
func (x *Servers) Register(i int, server string) (of int) {
	x.mu.RLock()
	known := x.byMember[i] == server || server == ""
	of = x.duplicateOf[i]
	if of >= 0 && server != "" && !shareServer(server, x.byMember[of]) {
		known = false // the other member has since moved to another server
	}
	x.mu.RUnlock()
	if known {
		return of
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.byMember[i], x.duplicateOf[i] = server, -1
	for j, other := range x.byMember {
		votes := other != "" && x.duplicateOf[j] < 0
		if j != i && votes && shareServer(server, other) {
			x.duplicateOf[i] = j
			return j
		}
	}
	return -1
}

// All returns the IDs of all servers known, separated by commas: the ID of a set that
// is itself a member.
func (x *Servers) All() string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	known := slices.DeleteFunc(slices.Clone(x.byMember), func(s string) bool { return s == "" })
	return strings.Join(known, ",")
}

// shareServer reports whether two lists of server IDs have one in common.
func shareServer(a, b string) bool {
	if a == b {
		return true
	}
	for s := range strings.SplitSeq(a, ",") {
		for t := range strings.SplitSeq(b, ",") {
			if s == t {
				return true
			}
		}
	}
	return false
}

// DuplicateReason explains why store a, which is the same server as b, does not vote.
func DuplicateReason(a, b string) string {
	return fmt.Sprintf("store %q is the same server as %q and does not vote; use separate servers, not databases of one; "+
		"clones share a system identifier, so give each its own initdb (PostgreSQL), cluster token (etcd) or redisstore.RunID (embedded Redis)", a, b)
}
