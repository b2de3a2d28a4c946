package dsn

import (
	"fmt"
	"strings"
	"testing"
)

func TestMaskHidesSecrets(t *testing.T) {
	for dsn, want := range map[string]string{
		"redis://h:1/0":          "redis://h:1/0",
		"redis://u:secret@h":     "redis://u:xxxxx@h",
		"redis://h?token=secret": "redis://h?token=xxxxx",
		"consul://secret@h":      "consul://xxxxx@h",
		"redis://u:se#cret@h":    "redis://xxxxx",

		"redis://secret@h":                            "redis://xxxxx@h",
		"valkeys+cluster://secret:@h":                 "valkeys+cluster://xxxxx@h",
		"unix://secret@/redis.sock":                   "unix://xxxxx@/redis.sock",
		"redis://u@h?password_file=f":                 "redis://u@h?password_file=f",
		"redis://h?auth=secret":                       "redis://h?auth=xxxxx",
		"redis://h?auth[]=u&auth[]=secret":            "redis://h?auth%5B%5D=xxxxx",
		"postgres://u@h/db?scram_client_key=secret":   "postgres://u@h/db?scram_client_key=xxxxx",
		"postgres://u@h/db?sslkey=f&require_auth=md5": "postgres://u@h/db?sslkey=f&require_auth=md5",
		"dynamodb://t?aws_access_key_id=secret":       "dynamodb://t?aws_access_key_id=xxxxx",
		"mongodb://h/db?authSource=admin":             "mongodb://h/db?authSource=admin",

		"mongodb://a:1,b/db":          "mongodb://a:1,b/db",
		"mongodb://u:secret@a:1,b/db": "mongodb://u:xxxxx@a:1,b:27017/db",
		"mongodb://u:1,secret/x@h/db": "mongodb://xxxxx",
		"mongodb://h/db?authMechanismProperties=AWS_SESSION_TOKEN:secret": "mongodb://h/db?authMechanismProperties=xxxxx",
		"mongodb+srv://h/db?tlsCertificateKeyFilePassword=secret":         "mongodb+srv://h/db?tlsCertificateKeyFilePassword=xxxxx",
		"mongodb://h/db?tls=true;tlsCertificateKeyFilePassword=secret":    "mongodb://xxxxx",
		"mysql://u:secret@/db?socket=s":                                   "mysql://u:xxxxx@/db?socket=s",
		"dynamodb://t?endpoint=http://h:1":                                "dynamodb://t?endpoint=http://h:1",
		"dynamodb://t?endpoint=http://u:secret@h:1":                       "dynamodb://t?endpoint=xxxxx",

		"secret": "xxxxx",
	} {
		if got := Mask(dsn); got != want {
			t.Errorf("Mask(%q) = %q, want %q", dsn, got, want)
		}
	}
}

func TestForeignConnectionStringsShowNoPassword(t *testing.T) {
	for _, scheme := range []string{"mysql", "redis", "postgres", "mongodb", "sqlsrv", "jdbc:mysql", "jdbc:sqlserver"} {
		for _, rest := range []string{
			":host=h;dbname=db;password=hunter2", ":host=h password=hunter2", ":u:hunter2", ":u/hunter2@h", "://h;Pwd=hunter2", "://h/db;password=hunter2",
			"://h/db&password=hunter2", "://h/db#password=hunter2", "://h/db?a=1?password=hunter2", "://h/db?password=hunter2", ":/h;password=hunter2",
			"://u:hunter2@tcp(h)/db", "://u:hunter2@tcp(h", ":hunter2@tcp(h)/db", ":hunter2@/db", ":6379,password=hunter2",
		} {
			_, err := Parse(scheme + rest)
			if shown := fmt.Sprint(Mask(scheme+rest), err); strings.Contains(shown, "hunter2") {
				t.Errorf("%s%s is shown as %s", scheme, rest, shown)
			}
		}
	}
	if got := Mask("app:hunter2"); got != "app:xxxxx" {
		t.Errorf("Mask = %q", got)
	}
}

func TestUnsplitListsShowNoPassword(t *testing.T) {
	for _, first := range []string{"mysql://a/db?name=a", "redis://a?name=a", "jdbc:mysql://a/db?name=a", "app@tcp(a)/db?name=a"} {
		for _, second := range []string{"app:hunter2@tcp(b)/db", "jdbc:mysql://app:hunter2@b/db", "mysql://app:hunter2@b/db"} {
			for _, text := range []string{first + "," + second, first + " " + second} {
				_, err := Parse(text)
				if shown := fmt.Sprint(Mask(text), " ", err); err == nil || strings.Contains(shown, "hunter2") {
					t.Errorf("%s is shown as %s", text, shown)
				}
			}
		}
	}
}
