package dsn

import (
	"slices"
	"strings"
	"testing"
)

// FuzzDSN checks that errors never reveal a DSN's password.
func FuzzDSN(f *testing.F) {
	for _, dsn := range []string{
		"redis://u:secret@h:6379/0?name=a", "etcd://a:1,b:2", "postgres://u:secret@h/db?sslmode=disable", "file:/var/lib/locks", "memory:",
		`"redis://h"`, "redis://h:secret", "redis:/u:secret@h", "//", "h:1,h:2", "redis://u:sec%ret@h", "redis://[::1", "a:#0://",
		"mongodb://a:1,b/db", "mysql://tcp(h:1)/db",
	} {
		f.Add(dsn)
	}
	const secret = "Xq7" // does not occur in the corpus
	f.Fuzz(func(t *testing.T, text string) {
		for _, dsn := range Split(text) {
			_, _ = Parse(dsn)
			_ = Mask(dsn)
		}
		scheme, rest, found := strings.Cut(text, "://")
		if !found || strings.ContainsAny(text, "@") || strings.Contains(text, secret) {
			return
		}
		if _, err := Parse(scheme + "://user:" + secret + "@" + rest); err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("the password is in %q", err)
		}
	})
}

func TestSplitKeepsCommasWithinADSN(t *testing.T) {
	want := []string{"etcd://a:1,b:2", "redis://c", "file:/d"}
	if got := Split("\ufeffetcd://a:1,b:2,redis://c\n'file:/d'"); !slices.Equal(got, want) {
		t.Errorf("Split = %q, want %q", got, want)
	}
}

func TestParseAcceptsMongoDBHostsWithAndWithoutPorts(t *testing.T) {
	for text, want := range map[string]string{
		"mongodb://a,b/db":                   "a,b",
		"mongodb://a:1,b:2/db":               "a:1,b:2",
		"mongodb://a,b:2/db":                 "a,b:2",
		"mongodb://a:1,b":                    "a:1,b:27017",
		"mongodb://u:p,q@a:1,b,c/db?x=y:1,z": "a:1,b,c:27017",
		"mongodb://u:1,p@a/db":               "a",
	} {
		if u, err := Parse(text); err != nil || u.Host != want {
			t.Errorf("Parse(%q) = %v, %v, want the hosts %s", text, u, err, want)
		}
	}
}

func TestParseExplainsTheFormatsOfDatabaseDrivers(t *testing.T) {
	for text, want := range map[string]string{
		"u:secret@tcp(h:3306)":                            "use mysql://user:password@host:port/database",
		"u:secret@tcp(a)/db;u:secret@tcp(b)/db":           "not a single DSN",
		"mysql:host=h;dbname=db;user=u;password=secret":   "PDO",
		"Server=h;Database=db;Uid=u;Pwd=secret":           "ADO.NET",
		"jdbc:mysql:replication://a,b/db?password=secret": "JDBC",
		"redis://h,password=secret":                       "outside the parameters",
		"mongodb://u:secret@h/db?tls=true;w=1":            "separate parameters with &",
		"mongodb://u:1,secret/x@h/db":                     "escape special characters",
		"etcd://u:secret@a:1,b":                           "a port for every host",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("Parse(%q): %v, want an error with %q and no password", text, err, want)
		}
	}
}

func TestParseRejectsParametersThatWouldBeDropped(t *testing.T) {
	for _, text := range []string{
		"postgres://h/db?sslmode=verify-full;schema=a", "redis://h?password=secret;1", "redis://h?password=secret%",
		"dynamodb://locks?endpoint=http://[::1%lo]:4567",
		"postgres://u:secret@h/db?application_name=web?sslmode=verify-full", "mysql://h/db??tls=true", "sqlite:locks.db?name=a?domain=b",
		"u:secret@tcp(h)/db?reconnect=true?tls=true", "u:secret@/db?a=1?tls=true", "u@unix(/s)/db?a=1?tls=true", "jdbc:mysql://h/db?a=1?useSSL=true",
		"mongodb://a:1,b/db?w=1?tls=true", "dynamodb://arn:aws:dynamodb:r:1:table/t?name=a?region=b", "custom://h?a=1?b=2",
		"redis://h?name=a#1&prefix=b", "postgres://h/db?password=a#secret",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), "invalid parameter") || strings.Contains(err.Error(), "secret") {
			t.Errorf("Parse(%q): %v, want an error without the password", text, err)
		}
	}
}

func TestParseConvertsTheDSNsOfMySQLClients(t *testing.T) {
	for text, want := range map[string]string{
		"u:p@/s%s,x@tcp(h:1)/db?loc=UTC": "mysql://u:p%40%2Fs%25s,x@h:1/db?loc=UTC",
		"u:a?b#c?@tcp(h)/db?name=a%3F":   "mysql://u:a%3Fb%23c%3F@h/db?name=a%3F",
		"tcp([::1]:1)/db":                "mysql://[::1]:1/db",
		"u@unix(/run/s)/db?name=a":       "mysql://u@/db?socket=%2Frun%2Fs&name=a",
		"mysql://u:p%40@tcp(h:1)/db":     "mysql://u:p%40@h:1/db",
		"jdbc:mariadb://h/db?user=u":     "mysql://h/db?tls=preferred&user=u",
		"mysql2://u@h/db":                "mysql://u@h/db?tls=preferred",
		"jdbc:mysql://h/db":              "mysql://h/db?tls=preferred",
		"mysql+pymysql://u@h/db":         "mysql://u@h/db?tls=preferred",
	} {
		if u, err := Parse(text); err != nil || u.String() != want {
			t.Errorf("Parse(%q) = %v, %v, want %s", text, u, err, want)
		}
		if got := Split("redis://r," + text + "," + text); !slices.Equal(got, []string{"redis://r", text, text}) && !strings.Contains(text, ",") {
			t.Errorf("Split = %q", got)
		}
	}
}

func TestParseCompletesTheShortFormsOfTheMySQLDriver(t *testing.T) {
	for text, want := range map[string]string{
		"u:p@ss@(h:1)/db?loc=UTC": "mysql://u:p%40ss@h:1/db?loc=UTC",
		"u:p@/db":                 "mysql://u:p@127.0.0.1:3306/db",
		"u@/db":                   "mysql://u@127.0.0.1:3306/db",
		"file:a@/b":               "file:a@/b",
		"postgres://u:a,b@/db":    "postgres://u:a,b@/db",
	} {
		if u, err := Parse(text); err != nil || u.String() != want {
			t.Errorf("Parse(%q) = %v, %v, want %s", text, u, err, want)
		}
	}
}

func TestSplitFindsTheShortFormsOfTheMySQLDriver(t *testing.T) {
	for _, want := range [][]string{
		{"mysql://h/a?name=a", "u:hunter2@(h2)/b"},
		{"u:p@tcp(h)/a?name=a", "u:hunter2@/b?name=b"},
		{"u:p@(h)/a", "u:hunter2@(h2)/b"},
		{"u:p@/a", "u:p@/b"},
		{"redis://h:6379", "u:hunter2@(h2)/b"},
		{"redis://h", "u:hunter2@(h2:3306)/b"},
		{"postgres://u:a,b@/db"},
		{"u:a,b@(h)/db"},
	} {
		list := strings.Join(want, ",")
		if got := Split(list); !slices.Equal(got, want) {
			t.Errorf("Split(%q) = %q, want %q", list, got, want)
		}
		if _, err := Parse(list); (err != nil) != (len(want) > 1) || strings.Contains(Mask(list), "hunter2") {
			t.Errorf("Parse(%q): %v; masked as %s", list, err, Mask(list))
		}
	}
}

func TestTableARNBecomesThePath(t *testing.T) {
	const arn = "arn:aws:dynamodb:eu-west-1:111122223333:table/locks"
	const text = "dynamodb://" + arn + "?name=a"
	if u, err := Parse(text); err != nil || u.Host != "" || u.Path != "/"+arn || Mask(text) != text {
		t.Errorf("Parse = %v, %v and Mask = %s; want the ARN as the path, and no secret", u, err, Mask(text))
	}
}
