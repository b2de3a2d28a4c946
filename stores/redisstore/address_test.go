//go:build linux

package redisstore_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum/internal/test/testserver"
)

func TestAddressProblemNeedsAServerThatReturns(t *testing.T) {
	t.Parallel()
	servers := map[byte]string{'a': testserver.Redis(t).Addr, 'b': testserver.Redis(t).Addr, 'c': testserver.Redis(t).Addr}
	for name, tc := range map[string]struct {
		route string // the server of each connection; the last one repeats
		addr  string
		want  bool
	}{
		"one server":              {route: "a"},
		"restart":                 {route: "aaab"},
		"two restarts":            {route: "abbc"},
		"round robin":             {route: "abcabc", want: true},
		"one stray connection":    {route: "aaaaaaaaaaaaaaba", want: true},
		"Sentinels that disagree": {route: "abab", addr: "FailoverClient"},
	} {
		t.Run(name, func(t *testing.T) {
			var dials atomic.Int64
			c := redis.NewClient(&redis.Options{Addr: tc.addr, Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) {
				i := min(int(dials.Add(1)), len(tc.route)) - 1
				return (&net.Dialer{}).DialContext(ctx, "tcp", servers[tc.route[i]])
			}})
			defer c.Close()
			if got := store(t, c).AddressProblem(t.Context()); (got != "") != tc.want {
				t.Errorf("AddressProblem = %q; a problem is wanted: %v", got, tc.want)
			}
		})
	}
}
