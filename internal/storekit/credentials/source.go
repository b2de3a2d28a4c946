// Package credentials lets an open store pick up new credentials, from a file or from an edited DSN.
//
// An opener calls [Register] and reads [Source.DSN] whenever it authenticates. A caller that wants to
// rotate credentials passes a [Registry] in the context of quorum.Open, so that rotation needs no
// public API and works through openers that wrap others, unless they rewrite the DSN.
package credentials

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync/atomic"

	"github.com/quorumlock/quorum/internal/dsn"
)

// Fields lists the parts of a DSN, other than the password, that a store reads again when it
// authenticates. None of them may influence which data the store uses, except as described for Locate.
type Fields struct {
	User       bool // the user name may be replaced, added or removed
	Parameters []string
	// KeepLogin means that the client must be created differently if the DSN has no user or no
	// password, so that neither may be added or removed.
	KeepLogin bool
	// KeepPassword means that the store reads only Parameters again.
	KeepPassword bool
	// Locate is for a store whose user can select other data after all, as with a pooler that routes by
	// user. It logs in with a DSN and returns an ID of the data that the login reaches. See [Source.CheckUser].
	Locate func(context.Context, *url.URL) (string, error)
}

// Source holds the current DSN of a store. It is safe for concurrent use.
type Source struct {
	// OnNewUser, if the opener sets it, is called after a rotation has replaced the user.
	OnNewUser func()

	fields  Fields
	current atomic.Pointer[url.URL]
}

// Registry maps the names of stores to their sources. Stores without credentials have none.
type Registry map[string]*Source

type registryKey struct{}

// Collect returns a context for quorum.Open, and the registry that the openers fill.
func Collect(ctx context.Context) (context.Context, Registry) {
	r := Registry{}
	return context.WithValue(ctx, registryKey{}, r), r
}

// Register returns the source for the DSN that an opener received, and adds it to the registry of
// ctx, if there is one.
func Register(ctx context.Context, u *url.URL, fields Fields) *Source {
	s, initial := &Source{fields: fields}, *u
	s.current.Store(&initial)
	if r, ok := ctx.Value(registryKey{}).(Registry); ok {
		r[u.Query().Get("name")] = s
	}
	return s
}

// Extend is like [Register] for an opener that declares its fields in several calls. All calls for
// one DSN share a source, which starts with no replaceable part.
func Extend(ctx context.Context, u *url.URL, add func(*Fields)) *Source {
	r, _ := ctx.Value(registryKey{}).(Registry)
	s := r[u.Query().Get("name")]
	if s == nil || s.DSN().String() != u.String() {
		s = Register(ctx, u, Fields{KeepPassword: true})
	}
	add(&s.fields)
	return s
}

// DSN returns the current DSN, in the form that an opener receives. The caller must not modify it.
func (s *Source) DSN() *url.URL { return s.current.Load() }

// Rotates reports whether from is the store's current DSN, and to differs from it in nothing but
// credentials. Both have the form that a user writes. Rotates is false for a nil Source, and if a
// wrapping opener has rewritten the DSN: a rotation would undo that, and could select other data.
func (s *Source) Rotates(from, to string) bool {
	a, errA := dsn.Parse(from)
	b, errB := dsn.Parse(to)
	if s == nil || errA != nil || errB != nil {
		return false
	}
	isCurrent := s.forOpener(a).String() == s.DSN().String()
	return isCurrent && s.fields.without(a) == s.fields.without(b)
}

// forOpener converts a DSN from the form that a user writes to the one that an opener receives.
func (s *Source) forOpener(u *url.URL) *url.URL {
	return dsn.NewTarget(u, func(*url.URL) string { return s.DSN().Query().Get("name") }).URL
}

// CheckUser returns an error unless the user of a DSN that [Source.Rotates] has accepted is known to reach
// the same data as the current one. Other data would look like an erased store, and would grant the locks
// that clients with the current user still hold. Unlike a new password, a new user therefore needs proof.
func (s *Source) CheckUser(ctx context.Context, to string) error {
	u, err := dsn.Parse(to)
	if err != nil || s.fields.Locate == nil || u.User.Username() == s.DSN().User.Username() {
		return err
	}
	edited, err := s.fields.Locate(ctx, s.forOpener(u))
	if err != nil {
		return fmt.Errorf("the new user cannot log in; correct the DSN, or try again when the server accepts that user: %w", err)
	}
	current, err := s.fields.Locate(ctx, s.DSN())
	if err != nil {
		return fmt.Errorf("the current user cannot log in, so the new one may reach another database; "+
			"allow both logins until the edit is accepted, or restart the client: %w", err)
	}
	if edited != current {
		return errors.New("the new user reaches another server or database than the current one; " +
			"correct the DSN, or replace the store in a membership change")
	}
	return nil
}

// Identity returns a DSN without the parts that cannot select other data. A nil Source returns text unchanged.
func (s *Source) Identity(text string) string {
	u, err := dsn.Parse(text)
	if s == nil || err != nil {
		return text
	}
	fields := s.fields
	fields.User = fields.User && fields.Locate == nil
	return fields.without(u)
}

// without returns a DSN without the password and the parts that f lists.
func (f Fields) without(u *url.URL) string {
	user := u.User.Username()
	password, _ := u.User.Password()
	rest := *dsn.NewTarget(u, func(*url.URL) string { return "" }).URL
	query := rest.Query()
	for _, key := range f.Parameters {
		query.Del(key)
	}
	query.Set("domain", u.Query().Get("domain"))
	switch {
	case f.KeepPassword:
	case !f.User:
		rest.User = url.User(user)
	case f.KeepLogin && user != "" && password != "":
		rest.User = url.User("any")
	default:
		rest.User = nil
	}
	rest.RawQuery = query.Encode()
	return rest.String()
}

// Rotate makes the store use the credentials of a DSN that [Source.Rotates] has accepted.
func (s *Source) Rotate(to string) {
	u, err := dsn.Parse(to)
	if err != nil {
		return
	}
	previous := s.current.Swap(s.forOpener(u))
	if s.OnNewUser != nil && u.User.Username() != previous.User.Username() {
		s.OnNewUser()
	}
}
