package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/settings/livesets"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// During a membership change a resource has two sets: the configured one, and a new one described
// by newSetFields. Those fields apply only to the stores configured in the same source, so a
// resource that overrides the stores does not take part in the change.

var newSetFields = map[string]bool{"new_stores": true, "new_strategy": true, "new_max_ttl": true}

// isEmpty reports whether a value from a file or variable is empty.
func isEmpty(v any) bool {
	switch v := v.(type) {
	case nil:
		return true
	case string:
		return len(quorum.SplitDSNs(v)) == 0
	case []any:
		return len(v) == 0
	}
	return false
}

// systemChange is the content of the system-wide file of new stores.
type systemChange struct {
	stores []string
	err    error
}

// readSystemChange reads the system-wide file of new stores. Call it before reading the current
// stores. Otherwise, a client that starts while the new list replaces the old one could see only the
// old list, which the stores reject by then.
func readSystemChange() systemChange {
	found, err := machinestores.ReadNew(machinestores.NewFile())
	if errors.Is(err, fs.ErrNotExist) {
		return systemChange{}
	}
	if err == nil {
		found, err = expandLocal(found)
	}
	return systemChange{found, err}
}

// addSystemChange adds the new stores of c, unless s already has some.
func (s *Settings) addSystemChange(c systemChange) {
	path := machinestores.NewFile()
	if s.from["new_stores"] != "" || s.storesErr != nil {
		return
	}
	switch {
	case c.err != nil: // falling back to the old set would fail once the new one is opened
		s.storesErr = fmt.Errorf("%w: %s: %w", quorum.ErrInvalidOption, path, c.err)
	case len(c.stores) > 0:
		s.newStores, s.from["new_stores"] = c.stores, path
		s.sources["new_stores"] = machinestores.Source{Path: path}
	}
}

// Next returns the settings of the new set during a membership change, and nil otherwise.
func (s *Settings) Next() *Settings {
	if len(s.newStores) == 0 && s.newStrategy == nil && s.newMaxTTL == 0 {
		return nil
	}
	next := *s
	next.from, next.sources = maps.Clone(s.from), maps.Clone(s.sources)
	if len(s.newStores) > 0 {
		next.stores, next.from["stores"] = s.newStores, s.from["new_stores"]
		next.sources["stores"] = s.sources["new_stores"]
	}
	if s.newStrategy != nil {
		next.strategy, next.from["strategy"] = s.newStrategy, s.from["new_strategy"]
		next.sources["strategy"] = s.sources["new_strategy"]
	}
	if s.newMaxTTL != 0 {
		next.maxTTL, next.from["max_ttl"] = s.newMaxTTL, s.from["new_max_ttl"]
		next.sources["max_ttl"] = s.sources["new_max_ttl"]
	}
	for field := range newSetFields {
		next.unset(field)
	}
	return &next
}

// spec returns the set of stores that s configures, or nil if s is nil.
func (s *Settings) spec() *livesets.Spec {
	if s == nil {
		return nil
	}
	return &livesets.Spec{Stores: s.stores, Strategy: s.strategy, MaxTTL: s.maxTTL}
}

// prepare checks whether the running resource can switch to s, and opens the new set if s adds one.
func (r *Resource) prepare(ctx context.Context, s *Settings, openers []quorum.Opener) (*livesets.Update, error) {
	if s.storesErr != nil {
		return nil, s.storesErr
	}
	var openErr error // it names the resource
	u, err := r.sets.Prepare(ctx, s.spec(), s.Next().spec(), func() (set *livesets.Set, err error) {
		set, openErr = openSet(ctx, r.name, s.Next(), openers)
		return set, openErr
	})
	if err != nil {
		return nil, cmp.Or(openErr, fmt.Errorf("resource %q: %w", r.name, err))
	}
	if err = s.check(r.name, u.Current); err == nil && u.Next != nil { // the TTL must be valid for both sets
		err = s.Next().check(r.name, u.Next)
	}
	if err != nil {
		return nil, errors.Join(err, u.Discard(ctx))
	}
	return u, nil
}

// publish makes s, adapted to the stores in use, the result of Settings and Store.
func (r *Resource) publish(s *Settings) {
	usesBoth := r.sets.InUse == nil
	usesNext := !usesBoth && r.sets.InUse != r.sets.Current
	switch {
	case usesBoth:
		both := *s
		both.maxTTL = max(s.maxTTL, r.sets.Next.MaxTTL)
		s = &both
	case usesNext:
		s = s.Next()
	}
	r.state.Store(&resourceState{settings: s, store: r.sets.Store()})
}
