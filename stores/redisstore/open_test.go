package redisstore_test

import (
	"errors"
	"net/url"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/redisstore"
)

// DSNs that use different keys must have different names. Otherwise their clients would silently
// both acquire a lock.
func TestDefaultNamesDistinguishKeyspaces(t *testing.T) {
	for dsn, want := range map[string]string{
		"redis://h":                             "redis://h",
		"valkey://h/0":                          "redis://h",
		"valkeys+cluster://h:1":                 "rediss+cluster://h:1",
		"redis+sentinel://b,a/main/0?addr=c:1":  "redis+sentinel://a:26379,b:26379/main",
		"valkeys+sentinel://u:p@a:1/other/2":    "rediss+sentinel://a:1/other/2",
		"redis://h/":                            "redis://h",
		"redis://h/0":                           "redis://h",
		"redis://h?db=0":                        "redis://h",
		"redis://h/3?db=0":                      "redis://h",
		"redis://h?prefix=quorum":               "redis://h",
		"redis://h?never_full=true":             "redis://h",
		"redis://h?vote_after_restart=false":    "redis://h",
		"redis://h?vote_after_restart=true":     "redis://h?vote_after_restart=true",
		"redis://user:secret@h:1?pool_size=5":   "redis://h:1",
		"redis://h:1/5":                         "redis://h:1/5",
		"redis://h:1/05":                        "redis://h:1/5",
		"redis://h:1?db=5":                      "redis://h:1/5",
		"redis://h:1/3?db=5":                    "redis://h:1/5",
		"redis://h:1?prefix=other":              "redis://h:1?prefix=other",
		"rediss://h:1/5?prefix=other&db=6":      "rediss://h:1/6?prefix=other",
		"redis://h:1/5?prefix=other&name=first": "first",
		"redis://[::1]:1/0":                     "redis://[::1]:1",
		"redis+cluster://h:1?addr=h:2":          "redis+cluster://h:1",
		"rediss+cluster://h:1/0?prefix=other":   "rediss+cluster://h:1?prefix=other",
		"unix:///run/redis.sock?db=0":           "unix:///run/redis.sock",
		"unix://user:secret@/run/redis.sock":    "unix:///run/redis.sock",
		"unix:///run/redis.sock?db=2":           "unix:///run/redis.sock?db=2",
	} {
		set, err := quorum.Open(t.Context(), []string{dsn}, redisstore.Opener())
		if err != nil {
			t.Errorf("%s: %v", dsn, err)
			continue
		}
		if got := set.Members()[0].Name(); got != want {
			t.Errorf("name of %s = %s, want %s", dsn, got, want)
		}
		_ = set.Close()
	}
}

func TestOpenerRejectsInvalidDSNs(t *testing.T) {
	for _, dsn := range []string{
		"redis:127.0.0.1", "redis:127.0.0.1:6379", "redis:///0", "redis://:6379", "redis://h:1:3", "redis://::1",
		"redis://h:0", "redis://h:65536", "redis://h:port", "redis://h/x", "redis://h?db=x", "redis://h?never_full=x", "redis://h?vote_after_restart=x",
		"redis://h?pool_size=-1", "redis://h?pool_size=999999999999999", "redis://h?min_idle_conns=-5", "redis://h?db=-1", "redis://h/-1",
		"redis+cluster://h?addr=h:2&pool_size=-1", "redis+cluster://h/1", "redis+cluster://h?db=1", "redis+cluster:///", "redis+cluster://h?x=1",
		"redis+sentinel://h", "redis+sentinel://a,,b/main", "redis+sentinel://a:0,b:1/main", "redis+sentinel://h/main/x", "redis+sentinel://h/main/-1",
		"redis://h?wait_replicas=0", "redis://h?wait_replicas=all",
		"redis+sentinel://h/main?route_randomly=true", "redis+sentinel://h/main?replica_only=true", "redis://a,b", "valkey://h?cacert=ca.pem",
		"redis://h?password_file=missing", "redis://h?password_file=.", "redis://h?password_file=doc.go", "redis://:p@h?password_file=x",
		"redis:///run/redis.sock", "unix://h/redis.sock", "unix:redis.sock", "unix:///redis.sock?x=1",
	} {
		u, err := url.Parse(dsn)
		if err != nil {
			continue // not a URL: Open says so
		}
		if _, err := redisstore.Opener().Open(t.Context(), u); !errors.Is(err, quorum.ErrInvalidOption) {
			t.Errorf("Open(%s) = %v, want ErrInvalidOption", dsn, err)
		}
	}
}
