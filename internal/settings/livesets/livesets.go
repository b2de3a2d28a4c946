// Package livesets applies an edited configuration of stores to a running Locker. The CLI and
// package config share it, so that jobs and services accept the same edits.
//
// A configuration has a current set and, during a membership change, a new set. These edits are
// safe:
//
//   - adding a new set, at any time
//   - correcting or removing the new set, while the change has not begun or after it was abandoned
//   - replacing the current set with the new one, once the change is opened
//   - replacing the credentials of a store with others for the same server
//
// After a change is abandoned, a process that started at the stage joined must see that the stores have
// returned to the old set before it accepts a different new set. If another change begins before that
// process has reloaded its configuration, Reload can reject the edit, and you must restart the process.
package livesets

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorumlock/quorum"
)

// Spec is the configuration of a set of stores.
type Spec struct {
	Stores   []string // DSNs
	Strategy quorum.Strategy
	MaxTTL   time.Duration
}

// Equal reports whether both configure the same set, or both are nil.
func (s *Spec) Equal(other *Spec) bool {
	if s == nil || other == nil {
		return s == other
	}
	return s.difference(other) == ""
}

// difference names a setting in which the two differ. It is empty if there is none.
func (s *Spec) difference(other *Spec) string {
	switch {
	case s.MaxTTL != other.MaxTTL:
		return "max_ttl"
	case s.Strategy.String() != other.Strategy.String():
		return "strategy"
	case !slices.Equal(slices.Sorted(slices.Values(s.Stores)), slices.Sorted(slices.Values(other.Stores))):
		return "the list of stores"
	}
	return ""
}

// Set is an open set of stores. Closing its Locker closes the stores.
type Set struct {
	Spec
	Store  *quorum.CombinedStore
	Locker *quorum.Locker

	Credentials Credentials
}

// Client is a running Locker with the sets that it knows. It is not safe for concurrent use.
type Client struct {
	Locker  *quorum.Locker // never replaced
	Current *Set
	Next    *Set // nil if no change is configured
	// InUse is Current, Next, or nil for both together, as of the last Start or Commit.
	InUse *Set

	retired []*Set // earlier current sets, which Locker may still use or whose Locker it is
	joint   bool   // Locker was created for Current and Next together
}

// Start returns a Client for the current stage of the change. next may be nil. Unless Start fails,
// the Client owns both sets.
func Start(ctx context.Context, current, next *Set) (c *Client, err error) {
	c = &Client{Locker: current.Locker, Current: current, Next: next, InUse: current}
	if next == nil {
		return c, nil
	}
	if c.Locker, err = quorum.DuringChange(ctx, current.Locker, next.Locker); err != nil {
		return nil, err
	}
	switch c.Locker {
	case current.Locker:
	case next.Locker:
		c.InUse = next
	default:
		c.InUse, c.joint = nil, true
	}
	return c, nil
}

// Store returns the stores of InUse.
func (c *Client) Store() *quorum.CombinedStore {
	if c.InUse != nil {
		return c.InUse.Store
	}
	joint, _ := quorum.Joint(c.Current.Store, c.Next.Store) // DuringChange has combined the same sets
	return joint
}

// CloseSets closes the stores that closing Locker leaves open. Close Locker first.
func (c *Client) CloseSets(ctx context.Context) (err error) {
	for _, set := range append([]*Set{c.Current, c.Next}, c.retired...) {
		if set != nil && set.Locker != c.Locker {
			err = errors.Join(err, set.Locker.Close(ctx))
		}
	}
	return err
}

// Update is an edit that has been found safe. The caller must call Commit or Discard.
type Update struct {
	Current, Next *Set // the sets after the edit
	client        *Client
	current, next []string // the DSNs of the two, which may have new credentials
}

// Prepare checks an edited configuration without applying it. next is nil if no change is
// configured. open opens next, and is called only if that set is not open yet. Prepare contacts
// the stores only if the sets differ from those of c.
func (c *Client) Prepare(ctx context.Context, current, next *Spec, open func() (*Set, error)) (*Update, error) {
	u := &Update{Current: c.Current, Next: c.Next, client: c, current: current.Stores}
	if next.Equal(current) { // the new list has been copied over the old one
		next = nil
	}
	switch {
	case c.Current.matches(current):
	case !c.Next.matches(current):
		return nil, c.Current.explainEdit(ctx, current)
	case c.follow(ctx) != c.Next:
		return nil, fmt.Errorf("%w: the new set cannot replace the old one because the stores do not show that the change is opened; "+
			"keep both sets until quorum change apply has succeeded", quorum.ErrInvalidOption)
	default:
		u.Current, u.Next = c.Next, nil
	}
	if err := u.Current.checkRotation(ctx, current); err != nil {
		return nil, err
	}
	if next != nil {
		u.next = next.Stores
	}
	if u.Next.matches(next) {
		if err := u.Next.checkRotation(ctx, next); err != nil {
			return nil, err
		}
		return u, nil
	}
	if u.Next != nil && !u.Next.Equal(&u.Current.Spec) && c.mayHaveBegun(ctx) {
		return nil, fmt.Errorf("%w: the new set cannot be changed or removed because the change may have begun; "+
			"restore it until quorum change apply or quorum change abandon has succeeded", quorum.ErrInvalidOption)
	}
	u.Next = nil
	if next == nil {
		return u, nil
	}
	var err error
	if u.Next, err = open(); err != nil {
		return nil, err
	}
	if err := checkChange(ctx, u.Current, u.Next); err != nil {
		return nil, errors.Join(err, u.Discard(ctx))
	}
	return u, nil
}

// explainEdit returns the error for an edit of s that a running client cannot apply. A restart helps only if
// the stores would accept the restarted client, which requires the same names, strategy and MaxTTL.
func (s *Set) explainEdit(ctx context.Context, edited *Spec) error {
	if edited.MaxTTL == s.MaxTTL && s.Credentials.open != nil {
		store, err := s.Credentials.open(ctx, edited.Strategy, edited.Stores)
		if err != nil {
			return err
		}
		_ = store.Close() // it was opened only for its name, which consists of the strategy and the stores' names
		if store.Name() == s.Store.Name() {
			return fmt.Errorf("%w: changing the address or the parameters of a store requires a restart", quorum.ErrInvalidOption)
		}
	}
	return fmt.Errorf("%w: changing %s requires a membership change; undo the edit, and set new_stores, new_max_ttl or new_strategy instead, "+
		"or start this client again if that change is already done", quorum.ErrInvalidOption, s.difference(edited))
}

// checkChange returns the error with which DuringChange would reject the two sets.
func checkChange(ctx context.Context, from, to *Set) error {
	between, err := quorum.Between(from.Locker, to.Locker)
	if err != nil {
		return err
	}
	_ = between.Close(ctx) // it holds no locks and owns no stores
	if _, err := quorum.Change(ctx, from.Locker, to.Locker, quorum.ChangeNone); errors.Is(err, quorum.ErrUnsupported) {
		return err
	}
	return nil
}

// mayHaveBegun reports whether the change from Current to Next may be in progress or complete.
func (c *Client) mayHaveBegun(ctx context.Context) bool {
	report, err := quorum.Change(ctx, c.Current.Locker, c.Next.Locker, quorum.ChangeNone)
	if report == nil && errors.Is(err, quorum.ErrInvalidOption) {
		return false // the sets differ only in their addresses, so there is no change
	} else if report == nil || ctx.Err() != nil {
		return true
	}
	var begun, silent, otherChange bool
	var oldSilent, oldResponded int
	for _, s := range report.Stores {
		unresponsive := s.Err != nil && !errors.Is(s.Err, quorum.ErrMismatch)
		begun = begun || s.Stage >= quorum.ChangeJoining
		silent = silent || unresponsive
		if s.Old && unresponsive {
			oldSilent++
		} else if s.Old {
			oldResponded++
			otherChange = otherChange || s.Err != nil
		}
	}
	switch inUse := c.follow(ctx); report.Stage {
	case quorum.ChangeOld: // after an abandon, the Locker must have returned as well
		return (silent && begun) || inUse != c.Current
	case quorum.ChangeNone: // unless the stores are unused, or are changing to a different set
		usesNext := c.joint || inUse == c.Next
		// A Locker that has missed the end of its own change must be able to read the other one, or it would be stranded.
		readsOtherChange := otherChange && oldResponded > oldSilent
		return begun || (oldSilent > 0 && !readsOtherChange) || usesNext
	}
	return true
}

// Discard closes the set that Prepare opened, if there is one.
func (u *Update) Discard(ctx context.Context) error {
	if u.Next == nil || u.Next == u.client.Next {
		return nil
	}
	return u.Next.Locker.Close(ctx)
}

// Commit applies the edit. During a change it reads the stage, even if nothing was edited.
func (u *Update) Commit(ctx context.Context) {
	c := u.client
	u.Current.rotate(u.current)
	u.Next.rotate(u.next)
	for _, set := range c.retired {
		set.rotate(u.current)
	}
	if c.Next != nil && c.Next != u.Next {
		if u.Current == c.Next {
			c.retired = append(c.retired, c.Current)
		} else {
			_ = c.Next.Locker.Close(ctx) // this stops the following; the Locker holds no locks
		}
		c.joint = false
	}
	c.Current, c.Next, c.InUse = u.Current, u.Next, u.Current
	if c.Next != nil {
		c.InUse = c.follow(ctx)
	}
}

// follow makes the Locker follow the change to Next, and returns the set that it uses afterwards:
// Current, Next, or nil if it uses both or the stage is unknown.
func (c *Client) follow(ctx context.Context) *Set {
	result, err := quorum.DuringChange(ctx, c.Locker, c.Next.Locker)
	switch {
	case err != nil: // the Locker keeps its previous change, and the next Commit tries again
	case result == c.Next.Locker:
		return c.Next
	case result == c.Locker:
		return c.Current
	default:
		_ = result.Close(ctx) // it holds no locks and owns no stores
	}
	return nil
}
