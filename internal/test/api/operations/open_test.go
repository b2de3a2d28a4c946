package operations_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/test/api/testbed"
	"github.com/quorumlock/quorum/stores/memstore"
)

const password = "s3cr3t/pass word"

// opened is a store that has only a name and reports when it is closed.
type opened struct {
	quorum.Store
	name   string
	closed *[]string
}

func (s *opened) Name() string { return s.name }

func (s *opened) Limits() quorum.Limits { return quorum.Limits{} }

func (s *opened) Close() error { *s.closed = append(*s.closed, s.name); return nil }

// opener makes stores with the names from their DSNs. It fails for the name "fail".
func opener(closed *[]string, seen *[]*url.URL) quorum.Opener {
	return quorum.Opener{
		Schemes: []string{"test", "tests"},
		Open: func(_ context.Context, dsn *url.URL) (quorum.Store, error) {
			if seen != nil {
				*seen = append(*seen, dsn)
			}
			if dsn.Host == "fail" {
				return nil, fmt.Errorf("dial %s: no such host", dsn)
			}
			return &opened{name: dsn.Query().Get("name"), closed: closed}, nil
		},
	}
}

func TestOpenNamesStoresByTheirDSNWithoutSecrets(t *testing.T) {
	escaped := url.UserPassword("user", password).String()
	for _, c := range []struct{ dsn, name string }{
		{"test://a:6379/0", "test://a:6379/0"},
		{"test://a:6379/", "test://a:6379"},
		{"test://" + escaped + "@a:6379/0?pool=3", "test://a:6379/0"},
		{"test://a/0?password=" + url.QueryEscape(password), "test://a/0"},
		{"test://" + escaped + "@a/0?name=first", "first"},
		{"test:/dir", "test:///dir"},
		{"test:///dir", "test:///dir"},
	} {
		var closed []string
		var seen []*url.URL
		set, err := quorum.Open(t.Context(), []string{c.dsn}, opener(&closed, &seen))
		if err != nil {
			t.Fatalf("%s: %v", quorum.MaskDSN(c.dsn), err)
		}
		if got := set.Members()[0].Name(); got != c.name {
			t.Errorf("store of %s is named %q, want %q", quorum.MaskDSN(c.dsn), got, c.name)
		}
		if got, ok := seen[0].User.Password(); strings.Contains(c.dsn, "@") && (!ok || got != password) {
			t.Errorf("%s: the opener was not given the password", quorum.MaskDSN(c.dsn))
		}
	}
}

func TestOpenerNamesItsStores(t *testing.T) {
	o := opener(new([]string), nil)
	o.Name = func(dsn *url.URL) string { return dsn.Host + " " + dsn.Query().Get("part") }
	for dsn, want := range map[string]string{"test://a/0?part=1": "a 1", "test://a/0?part=1&name=first": "first"} {
		set, err := quorum.Open(t.Context(), []string{dsn}, o)
		if err != nil {
			t.Fatal(err)
		}
		if got := set.Members()[0].Name(); got != want {
			t.Errorf("store of %s is named %q, want %q", dsn, got, want)
		}
	}
}

func TestUnknownSchemeSuggestsImport(t *testing.T) {
	_, err := quorum.Open(t.Context(), []string{"redis://a"}, opener(new([]string), nil))
	if !errors.Is(err, quorum.ErrInvalidOption) {
		t.Fatalf("got %v, want ErrInvalidOption", err)
	}
	for _, part := range []string{`"redis"`, "test, tests", "github.com/quorumlock/quorum/stores/redisstore", "store 1 of 1"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q does not contain %s", err, part)
		}
	}
}

func TestOpenErrorsShowNoPassword(t *testing.T) {
	escaped := url.UserPassword("user", password).String()
	for _, dsn := range []string{
		"test://" + escaped + "@fail/0",
		"test://fail/0?password=" + url.QueryEscape(password),
		"test://user:" + password + "@a:port/0",  // not a URL
		"test://user:s3cr3t%zz" + "@a/0",         // not a URL
		"user:s3cr3t@a:6379",                     // unknown scheme
		"other://" + escaped + "@a",              // unknown scheme
		"test://a:6379 test://" + escaped + "@b", // two DSNs in one string
	} {
		_, err := quorum.Open(t.Context(), []string{dsn}, opener(new([]string), nil))
		if err == nil {
			t.Errorf("opening an invalid DSN succeeded")
			continue
		}
		for e := err; e != nil; e = errors.Unwrap(e) {
			if text := fmt.Sprintf("%+v %#v", e, e); strings.Contains(text, "s3cr3t") || strings.Contains(text, "pass word") {
				t.Errorf("the password is shown: %s", text)
			}
		}
		if shown := quorum.MaskDSN(dsn); strings.Contains(shown, "s3cr3t") {
			t.Errorf("MaskDSN shows the password: %s", shown)
		}
	}
}

func TestOpenClosesOpenedStoresOnFailure(t *testing.T) {
	for what, last := range map[string]string{
		"an opener fails": "test://fail",
		"Combine fails":   "test://a", // duplicate name
	} {
		var closed []string
		set, err := quorum.Open(t.Context(), []string{"test://a", "test://b", last}, opener(&closed, nil))
		if err == nil || set != nil {
			t.Fatalf("%s: got a set and error %v", what, err)
		}
		for _, name := range []string{"test://a", "test://b"} {
			if !slices.Contains(closed, name) {
				t.Errorf("%s: %s was not closed", what, name)
			}
		}
	}
}

func TestCloseClosesOnlyStoresCreatedByOpen(t *testing.T) {
	var closed []string
	set, err := quorum.Open(t.Context(), []string{"test://a", "test://b"}, opener(&closed, nil))
	if err != nil {
		t.Fatal(err)
	}
	if err := set.Close(); err != nil || !slices.Equal(closed, []string{"test://a", "test://b"}) {
		t.Errorf("Close closed %v with error %v, want both", closed, err)
	}
	closed = nil
	own := testbed.MustCombine(t, quorum.Consensus(), &opened{name: "mine", closed: &closed})
	if err := own.Close(); err != nil || len(closed) > 0 {
		t.Errorf("Close closed %v, which Open did not create (error %v)", closed, err)
	}
}

func TestMaskDSNPreservesNonSecretParts(t *testing.T) {
	for dsn, want := range map[string]string{
		"redis://a:6379/0?pool=3":       "redis://a:6379/0?pool=3",
		"postgres://user@a":             "postgres://user@a",
		"etcd://u:pw@a:1,b:2/x":         "etcd://u:xxxxx@a:1,b:2/x",
		"redis://a:1;redis://:pw@b:1":   "redis://xxxxx",
		"redis://a,redis://:pw@b":       "redis://xxxxx",
		"redis://a?db=1 redis://:pw@b":  "redis://xxxxx",
		"redis://a/:pw":                 "redis://xxxxx",
		"file:/home/a@b/locks":          "file:/home/a@b/locks",
		"consul://a-token@a":            "consul://xxxxx@a",
		"redis://user:pw@a:6379/0":      "redis://user:xxxxx@a:6379/0",
		"redis://a/0?password=pw&db=1":  "redis://a/0?db=1&password=xxxxx",
		"file:/var/lib/quorum/locks":    "file:/var/lib/quorum/locks",
		"://" + password + " not a dsn": "xxxxx",
	} {
		if got := quorum.MaskDSN(dsn); got != want {
			t.Errorf("MaskDSN gives %q, want %q", got, want)
		}
	}
}

// Without any DSN, the error shows what to write.
func TestOpenWithoutDSNsShowsExample(t *testing.T) {
	if _, err := quorum.Open(t.Context(), nil); !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), "redis://host:6379") {
		t.Errorf("Open without DSNs = %v", err)
	}
}

func TestOpenRejectsTooManyStoresBeforeOpeningAny(t *testing.T) {
	opened := 0
	o := quorum.Opener{Schemes: []string{"x"}, Open: func(context.Context, *url.URL) (quorum.Store, error) {
		opened++
		return nil, errors.New("not here")
	}}
	_, err := quorum.Open(t.Context(), slices.Repeat([]string{"x://host"}, quorum.MaxMembers+1), o)
	if opened > 0 || !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), "the maximum is 16") {
		t.Errorf("after %d stores: %v", opened, err)
	}
}

func TestOpenErrorMentionsStoreNameOnce(t *testing.T) {
	for _, says := range []string{"no such file", "file store test://a in /a: no such file"} {
		_, err := quorum.Open(t.Context(), []string{"test://a"}, quorum.Opener{
			Schemes: []string{"test"}, Open: func(context.Context, *url.URL) (quorum.Store, error) { return nil, errors.New(says) },
		})
		if err == nil || strings.Count(err.Error(), "test://a") != 1 {
			t.Errorf("%v, want the store's name once", err)
		}
	}
}

func TestOpenRejectsInvalidOpeners(t *testing.T) {
	o := opener(new([]string), nil)
	for what, openers := range map[string][]quorum.Opener{
		"no Open":          {{Schemes: []string{"x"}}},
		"a scheme twice":   {o, o},
		"no schemes":       {{Open: o.Open}},
		"nothing returned": {{Schemes: []string{"test"}, Open: func(context.Context, *url.URL) (quorum.Store, error) { return nil, nil }}},
	} {
		if set, err := quorum.Open(t.Context(), []string{"test://a"}, openers...); err == nil || set != nil {
			t.Errorf("%s: Open gave a set, error %v", what, err)
		}
	}
}

func TestOpenLabelsStoresByTheirDSN(t *testing.T) {
	var closed []string
	var seen []*url.URL
	set, err := quorum.Open(t.Context(), []string{"test://a?domain=h1", "test://b?domain=h2", "test://c"}, opener(&closed, &seen))
	if err != nil {
		t.Fatal(err)
	}
	if got := set.Members()[0].Limits().Domain + set.Members()[1].Limits().Domain + set.Members()[2].Limits().Domain; got != "h1h2" {
		t.Errorf("the stores' domains together are %q, want h1h2", got)
	}
	if seen[0].Query().Has("domain") {
		t.Errorf("the opener received %v, which must not include the domain", seen[0])
	}
	if err := set.Close(); err != nil || len(closed) != 3 {
		t.Errorf("Close = %v, and closed %v, want all three", err, closed)
	}
	_, err = quorum.Open(t.Context(), []string{"test://a?domain=h", "test://b?domain=h", "test://c"}, opener(&closed, &seen))
	if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), `domain "h"`) {
		t.Errorf("two of three stores on one host: %v, want an error", err)
	}
}

func TestDSNsAreSplitAtSpacesAndCommas(t *testing.T) {
	for text, want := range map[string][]string{
		"":                                nil,
		" \t\n":                           nil,
		"redis://a":                       {"redis://a"},
		"redis://a redis://b":             {"redis://a", "redis://b"},
		"redis://a,rediss://b":            {"redis://a", "rediss://b"},
		"redis://a, file:/b ,\nredis://c": {"redis://a", "file:/b", "redis://c"},
		"redis://:p,w@a,redis://b":        {"redis://:p,w@a", "redis://b"},
		"etcd://a:1,b:2,etcd://c:1,d":     {"etcd://a:1,b:2", "etcd://c:1,d"},
		"redis+cluster://a,k8s://b":       {"redis+cluster://a", "k8s://b"},
		" , ":                             nil,
		"redis://a b":                     {"redis://a", "b"},
		"\ufeffredis://a":                 {"redis://a"},
		`"redis://a redis://b"`:           {"redis://a", "redis://b"},
		`"redis://a", 'redis://b'`:        {"redis://a", "redis://b"},
	} {
		if got := quorum.SplitDSNs(text); !slices.Equal(got, want) {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}

func TestInvalidDSNsAreExplainedAndMasked(t *testing.T) {
	for text, want := range map[string]string{
		"redis-a":                           `DSN "xxxxx": missing scheme`,
		"s3cr3t@a:6379":                     `DSN "xxxxx": missing scheme`,
		"://s3cr3t@a":                       `DSN "xxxxx": missing scheme`,
		"10.0.0.1:6379":                     `DSN "10.0.0.1:6379": missing scheme`,
		"redis//10.0.0.1:6379":              `DSN "redis//10.0.0.1:6379": missing scheme`,
		"redis//:s3cr3t@10.0.0.1:6379":      `DSN "xxxxx": missing scheme`,
		"":                                  `option: the DSN is empty; use scheme://`,
		"test://u:s3cr3t@a:port":            `DSN "test://xxxxx": invalid host, port or character`,
		"test://u:s3cr3t/x@a":               `DSN "test://xxxxx": invalid host, port or character`,
		"test://u:s3cr3t%zz@a":              `DSN "test://xxxxx": invalid host, port or character`,
		"test://u:s3cr3t<@a:1":              `DSN "test://xxxxx": invalid host, port or character`,
		"test://a b:1":                      `DSN "test://xxxxx": invalid host, port or character`,
		"test://u:s3cr3t@a:1\n":             `DSN "test://xxxxx": invalid host, port or character`,
		"test://u:12/s3cr3t@a":              `DSN "test://xxxxx": unexpected @, : or // after the host`,
		"test://u:12#s3cr3t@a":              `DSN "test://xxxxx": unexpected @, : or // after the host`,
		"test://u:12?s3cr3t@a":              `DSN "test://xxxxx": unexpected @, : or // after the host`,
		"test://":                           `DSN "test://": missing host or path`,
		"test://u:s3cr3t@a test://b":        `DSN "test://xxxxx": appears to contain 2 DSNs; pass each one separately`,
		"test://a?x=1 test://u:s3cr3t@b":    `DSN "test://xxxxx": appears to contain 2 DSNs; pass each one separately`,
		"test://u:s3cr3t@a,test://b":        `DSN "test://xxxxx": appears to contain 2 DSNs; pass each one separately`,
		"test://u:s3cr3t@:1/x?token=s3cr3t": `DSN "test://u:xxxxx@:1/x?token=xxxxx": missing host before the port`,
	} {
		_, err := quorum.Open(t.Context(), []string{text}, opener(new([]string), nil))
		if !errors.Is(err, quorum.ErrInvalidOption) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cr3t") {
			t.Errorf("%q gives %v; want an invalid option with %q and no password", text, err, want)
		}
	}
}

// An opener would interpret the host as a path and report a misleading error about sockets or files.
func TestDSNWithOneSlashGetsAHint(t *testing.T) {
	refuse := quorum.Opener{Schemes: []string{"redis", "file"}, Open: func(_ context.Context, dsn *url.URL) (quorum.Store, error) {
		if dsn.Host == "" {
			return nil, fmt.Errorf("%w: refused", quorum.ErrInvalidOption)
		}
		return memstore.New(dsn.Query().Get("name")), nil
	}}
	for text, want := range map[string]string{
		"redis:/host/1":               "missing \"//\" before the host; use redis://host/1",
		"redis:host:6379":             "missing \"//\" before the host; use redis://host:6379",
		"redis:/u:s3cr3t@host":        "missing \"//\" before the host; use redis://u:xxxxx@host",
		"redis:/run/redis.sock":       "refused",
		"redis:///run/redis":          "refused",
		"file:/directory?unknown=yes": "refused",
		"redis:/u:s3cr3t@host/1":      "missing \"//\" before the host; use redis://u:xxxxx@host/1",
	} {
		_, err := quorum.Open(t.Context(), []string{text}, refuse)
		if !errors.Is(err, quorum.ErrInvalidOption) || !strings.HasSuffix(err.Error(), want) || strings.Contains(err.Error(), "s3cr3t") {
			t.Errorf("%q gives %v; want an invalid option that ends in %q", text, err, want)
		}
	}
}

func TestOpenReportsMissingOpeners(t *testing.T) {
	_, err := quorum.Open(t.Context(), []string{"redis://a"})
	if err == nil || !strings.Contains(err.Error(), `"redis" (no openers were passed to Open); import`) {
		t.Errorf("got %v", err)
	}
}

func TestUnsupportedDSNFormShowsTheSupportedOne(t *testing.T) {
	for text, want := range map[string]string{
		"host=h port=5432 password=s3cret":    "postgres://user@host:port/database",
		`"dbname = app password='s3cret: x'"`: "postgres://user@host:port/database",
		"postgres://u:s3cret@a:5001,b/db":     "a:5001,b:5002",
		"postgres://[::1]:1,[::2]:2/db":       "use host names",
		"postgres://%2Frun%2Fpostgresql/db":   "?host=/run/postgresql",
		"redis://":                            "redis://localhost:6379",
		"redis://:s3cret@:6380":               "redis://localhost:PORT",
	} {
		dsns := quorum.SplitDSNs(text)
		_, err := quorum.ParseDSN(dsns[0])
		if len(dsns) != 1 || err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %d DSNs and error %v, want one DSN and %q", text, len(dsns), err, want)
		}
	}
}

func TestPlusSignInPostgresDSNIsLiteral(t *testing.T) {
	var got url.Values
	_, err := quorum.Open(t.Context(), []string{"postgres://h/db?password=s3c+ret%20x&name=a+b"}, quorum.Opener{
		Schemes: []string{"postgres"},
		Open: func(_ context.Context, dsn *url.URL) (quorum.Store, error) {
			got = dsn.Query()
			return nil, errors.New(dsn.String() + got.Get("password"))
		},
	})
	if got.Get("password") != "s3c+ret x" || got.Get("name") != "a b" {
		t.Errorf("the opener received %v", got)
	}
	if strings.Contains(err.Error(), "s3c") {
		t.Errorf("the error shows the password: %v", err)
	}
}
