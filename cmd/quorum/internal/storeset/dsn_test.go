//go:build unix

package storeset

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
)

func TestFileDSNsAreCanonicalized(t *testing.T) {
	for dsn, want := range map[string]string{
		"file:/a":               "file:///a",
		"file:///a":             "file:///a",
		"file:/a/../b/?name=x":  "file:///b?name=x",
		"sqlite:/a/../b.db":     "sqlite:///b.db",
		"redis://h/0":           "redis://h/0",
		"rediss://u:p@h?name=x": "rediss://u:p@h?name=x",
	} {
		if got, err := checkDSN(dsn); got != want || err != nil {
			t.Errorf("checkDSN(%q) = %q, %v, want %q", dsn, got, err, want)
		}
	}
}

func TestInvalidDSNSuggestsTheCorrectForm(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	for text, part := range map[string]string{
		"":                            "empty",
		"foo":                         "such as redis://host:6379",
		"localhost":                   "such as redis://host:6379",
		"localhost:6379":              "such as redis://host:6379",
		"127.0.0.1:6379":              "such as redis://host:6379",
		"/dir":                        "file:/dir",
		"file:dir":                    "absolute",
		"file:":                       "missing host or path",
		"file://host/dir":             "absolute",
		"file:" + missing + "/locks":  missing,
		"sqlite:locks.db":             "sqlite:/file",
		"sqlite:" + missing + "/x":    missing,
		"zookeeper://h:1":             "redis+cluster",
		"redis://u:s3cret@h:port":     `DSN "redis://xxxxx": invalid host, port or character`,
		"redis://a redis://b":         "2 DSNs; pass each one separately",
		"redis://:s3cret@a,redis://b": "2 DSNs; pass each one separately",
		"redis://a?name=a redis://:s3cret@b?name=b": "2 DSNs; pass each one separately",
		"u:s3cret@h:6379":        "",
		"/db?password=s3cret":    "",
		"host=h password=s3cret": "postgres://user@host:port/database",
		"//u:s3cret@h":           "missing scheme",
		"s3cret":                 "missing scheme",
		"s3cret@h":               "missing scheme",
	} {
		_, err := checkArguments([]string{"file:/fine", text})
		if exit.Code(err) != exit.Usage || !strings.Contains(err.Error(), part) || !strings.Contains(err.Error(), "store 2 of 2") {
			t.Errorf("DSN %q: got %v, want a usage error with %q", text, err, part)
			continue
		}
		for _, no := range []string{"visible to every user", "github.com", "s3cret"} {
			if strings.Contains(err.Error(), no) {
				t.Errorf("DSN %q: error %q must not contain %q", text, err, no)
			}
		}
	}
}

func TestPasswordsInArgumentsAreRejected(t *testing.T) {
	for dsn, rejected := range map[string]bool{
		"redis://h:1": false, "redis://user@h:1": false, "redis://user:s3cret@h:1": true, "redis://h:1?password=s3cret": true,
		"redis:u:s3cret@h:1": true, "valkeys://h?password_file=/run/secret": false,
		"redis+sentinel://a:1,b:2/main": false, "valkey+sentinel://a/main?sentinel_password=s3cret": true,
	} {
		_, err := checkArguments([]string{dsn})
		if rejected != (err != nil) || rejected && (exit.Code(err) != exit.Usage || strings.Contains(err.Error(), "s3cret")) {
			t.Errorf("DSN %q: got %v, want rejected = %v with the password masked", dsn, err, rejected)
		}
	}
}

func TestUnknownStoreTypeSuggestsOnlyTypesOfThisBuild(t *testing.T) {
	_, unsupported := checkDSN("etcd://h:1")
	if _, err := checkDSN("zookeeper://h:1"); err == nil || strings.Contains(err.Error(), "etcd") != (unsupported == nil) {
		t.Errorf("the error is %v, and that for etcd is %v", err, unsupported)
	}
}
