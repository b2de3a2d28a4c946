//go:build linux

package redisstore_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/redisstore"
)

func reportsSplit(s *redisstore.Store) bool {
	return strings.Contains(strings.Join(s.Advice(), "\n"), "disagree about vote_after_restart")
}

func TestClientsThatDisagreeAboutVoteAfterRestartAreReported(t *testing.T) {
	t.Parallel()
	c := client(t, testserver.Redis(t).Addr)
	use := func(options ...redisstore.Option) *redisstore.Store {
		s := store(t, c, options...)
		if _, err := s.ReadStep(t.Context(), brief("", owner())); err != nil {
			t.Fatal(err)
		}
		return s
	}
	running := use()
	if reportsSplit(running) || reportsSplit(use(redisstore.Prefix("other"), redisstore.VoteAfterRestart())) {
		t.Error("a prefix that is used in only one way is reported")
	}
	if !reportsSplit(use(redisstore.VoteAfterRestart())) || !reportsSplit(use()) {
		t.Error("a new client does not report that both prefixes are in use")
	}
	await(t, "the running client to report both prefixes", func() bool {
		_, _ = running.ReadStep(t.Context(), brief("", owner()))
		return reportsSplit(running)
	})

	record := strings.Fields(c.Get(t.Context(), "{quorum}:record").Val())
	record[5] = strconv.FormatInt(time.Now().Add(-11*time.Minute).UnixMicro(), 10)
	mustDo(t, c, "set", "{quorum}:record", strings.Join(record, " "))
	if reportsSplit(use(redisstore.VoteAfterRestart())) {
		t.Error("a prefix that has been unused for 11 minutes is reported")
	}
}

func TestDisagreementAboutVoteAfterRestartIsReportedInCluster(t *testing.T) {
	t.Parallel()
	c := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{testserver.RedisCluster(t, 3, 0)[0].Addr}, MaxRetries: -1, ContextTimeoutEnabled: true})
	t.Cleanup(func() { _ = c.Close() })
	for i, s := range []*redisstore.Store{store(t, c), store(t, c, redisstore.VoteAfterRestart())} {
		if _, err := s.ReadStep(t.Context(), request("", owner())); err != nil || reportsSplit(s) != (i == 1) {
			t.Errorf("client %d: error %v, advice %q", i+1, err, s.Advice())
		}
	}
}
