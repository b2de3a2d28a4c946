package credentials_test

import (
	"context"
	"errors"
	"net/url"
	"testing"

	"github.com/quorumlock/quorum/internal/storekit/credentials"
)

func TestOnlyCredentialsRotate(t *testing.T) {
	const from = "db://app:old@host:1/data?prefix=p&cert=a"
	opened, err := url.Parse("db://app:old@host:1/data?cert=a&name=db&prefix=p")
	if err != nil {
		t.Fatal(err)
	}
	password := credentials.Fields{Parameters: []string{"cert"}}
	user := credentials.Fields{Parameters: []string{"cert"}, User: true}
	login := credentials.Fields{Parameters: []string{"cert"}, User: true, KeepLogin: true}
	for _, row := range []struct {
		fields credentials.Fields
		to     string
		want   bool
	}{
		{password, "db://app:new@host:1/data?cert=b&prefix=p", true},
		{password, "db://app@host:1/data?prefix=p", true},
		{password, "db://other:old@host:1/data?prefix=p&cert=a", false},
		{user, "db://other:new@host:1/data?prefix=p&cert=a", true},
		{user, "db://host:1/data?prefix=p&cert=a", true},
		{login, "db://other:new@host:1/data?prefix=p&cert=a", true},
		{login, "db://app@host:1/data?prefix=p&cert=a", false},
		{user, "db://app:new@other:1/data?prefix=p&cert=a", false},
		{user, "db://app:new@host:2/data?prefix=p&cert=a", false},
		{user, "db://app:new@host:1/other?prefix=p&cert=a", false},
		{user, "dbs://app:new@host:1/data?prefix=p&cert=a", false},
		{user, "db://app:new@host:1/data?prefix=q&cert=a", false},
		{user, from + "&name=other", false},
		{user, from + "&domain=other", false},
		{user, from + "&unknown=1", false},
		{user, "not a DSN", false},
	} {
		if got := credentials.Register(t.Context(), opened, row.fields).Rotates(from, row.to); got != row.want {
			t.Errorf("%+v: Rotates(%s) = %v, want %v", row.fields, row.to, got, row.want)
		}
	}
}

func TestNewUserNeedsProofOfTheSameData(t *testing.T) {
	databases := map[string]string{"blue": "east", "green": "east", "red": "west"}
	locate := func(_ context.Context, u *url.URL) (string, error) {
		if database, ok := databases[u.User.Username()]; ok {
			return database, nil
		}
		return "", errors.New("no such user")
	}
	for _, row := range []struct {
		from, to string
		accepted bool
	}{{"blue", "green", true}, {"blue", "red", false}, {"blue", "gone", false}, {"gone", "green", false}, {"gone", "gone:new", true}} {
		opened := &url.URL{Scheme: "db", User: url.User(row.from), Host: "pooler", RawQuery: "name=db"}
		s := credentials.Register(t.Context(), opened, credentials.Fields{User: true, Locate: locate})
		if err := s.CheckUser(t.Context(), "db://"+row.to+"@pooler"); (err == nil) != row.accepted {
			t.Errorf("%+v: CheckUser = %v", row, err)
		}
	}
}
