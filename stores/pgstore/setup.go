package pgstore

import (
	"context"
	"fmt"
	"time"

	"github.com/quorumlock/quorum"
)

// setupLock is the advisory lock that a Setup holds until the end of its transaction,
// so that no two run at the same time.
const setupLock int64 = 0x71756f72756d // "quorum"

// setupLimit bounds a Setup that the store runs by itself.
const setupLimit = 30 * time.Second

// Setup creates the store's schema, tables and functions, or adds those that are
// missing. It changes no lock, and any number of processes may call it at any time.
// If nothing is missing it only reads.
//
// The owner of the lock table becomes the owner of what Setup adds, so that a short-lived role
// that inherits from it can be dropped later. Setup also transfers optional functions that
// belong to such a role, if that role or a superuser calls it.
//
// On an existing schema, Setup also succeeds for a user who cannot create anything. Until
// the schema's owner runs it, a restored dump is then not detected, locks are slower, the order
// of waiters depends on the server's clock, and values are unavailable if their table is missing.
//
// Setup grants no permissions, except that it copies those of the lock table to a new value
// table, and lets everyone execute the function that checks a restore.
// docs/stores/postgresql.md lists what other users need.
func (s *Store) Setup(ctx context.Context) error {
	locks, err := s.setup(ctx)
	if locks {
		return nil
	}
	return err
}

// setup implements Setup. locks reports whether locks work despite an error.
func (s *Store) setup(ctx context.Context) (locks bool, err error) {
	s.setupMu.Lock()
	defer s.setupMu.Unlock()
	err = skipClosed(ctx, func() (err error) {
		locks, err = s.setupOnce(ctx)
		return err
	})
	return locks, err
}

// setupOnce is setup on one connection. It installs only what is missing, so it can be repeated.
func (s *Store) setupOnce(ctx context.Context) (locks bool, err error) {
	c, err := s.connect(ctx, 0)
	if err != nil {
		return false, s.setupError(quorum.Undelivered(err))
	}
	defer c.done()
	// A script is one transaction, so a failure leaves nothing behind.
	install := func(script string) error {
		return c.script(ctx, fmt.Sprintf("select pg_advisory_xact_lock(%d);\n%s%s", setupLock, script, s.sql.transfer))
	}
	var version string
	var values, creates, transfersFast, transfersTicket bool
	var fast, tickets, restoreCheck fastState
	err = c.row(ctx, query{text: s.sql.readVersion, into: []any{
		&version, &values, &creates, &fast, &tickets, &restoreCheck, &transfersFast, &transfersTicket,
	}})
	if err != nil && !missing(err) {
		return false, s.setupError(err)
	}
	if err != nil || version != s.sql.version {
		if err := install(s.sql.setup + s.sql.makeFast + s.sql.makeTicket + s.sql.makeRestoreCheck); err != nil {
			if err = diagnose(ctx, c, err); readOnly(err) {
				c.discard()
			}
			return false, s.setupError(err)
		}
		s.createdTables.Store(version == "")
		values = true
		fast, tickets, restoreCheck = fastAvailable, fastAvailable, fastAvailable
	}
	// installOptional returns the new state of optional functions. Hints or Advice reports a failure.
	installOptional := func(script string, state fastState, transfers bool) fastState {
		if state != fastInstallable && !transfers {
			return state
		}
		if err := install(script); err != nil {
			return state
		}
		return fastAvailable
	}
	s.fast.Store(installOptional(s.sql.makeFast, fast, transfersFast))
	s.tickets.Store(installOptional(s.sql.makeTicket, tickets, transfersTicket))
	s.restoreCheck.Store(installOptional(s.sql.makeRestoreCheck, restoreCheck, false))
	switch {
	case values:
		return true, nil
	case !creates:
		return true, s.member.Unsent(noValueTable(s.schema))
	}
	if err := install(s.sql.makeValues); err != nil {
		return true, s.setupError(err)
	}
	return true, nil
}

// sharedSetup runs Setup, which continues if ctx is canceled: a timeout that suffices for
// a call may always be too short for Setup.
func (s *Store) sharedSetup(ctx context.Context) error {
	done := s.setups.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), setupLimit)
		defer cancel()
		_, err := s.setup(ctx)
		return nil, err
	})
	select {
	case result := <-done:
		return result.Err
	case <-ctx.Done():
		return fmt.Errorf("create the tables: %w", ctx.Err())
	}
}

func (s *Store) setupError(err error) error {
	if denied(err) {
		err = fmt.Errorf("the user may not create the schema %s or replace its functions; run Setup as the schema's owner: %w", s.schema, err)
	} else {
		err = withRemedy(err)
	}
	return s.member.Wrap("setup", "", err)
}
