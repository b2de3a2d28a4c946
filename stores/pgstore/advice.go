package pgstore

// Values of Store.durability.
const (
	durabilityUnknown = iota
	durable
	fsyncOff
	fullPageWritesOff
)

// Advice implements [quorum.Adviser]. The server's settings are read with its record,
// see [Store.ReadStep].
func (s *Store) Advice() []string {
	var all []string
	switch s.durability.Load() {
	case fsyncOff:
		all = append(all, "fsync is off, so the store is quarantined for MaxTTL after each server start; "+
			"turn fsync on, or disable scale-to-zero if the service does not allow that")
	case fullPageWritesOff:
		all = append(all, "full_page_writes is off, so a machine crash can corrupt tables; turn it on")
	}
	if needsOwner(s.restoreCheck.Load()) {
		all = append(all, "schema "+s.schema+" cannot detect a restored dump, after which two clients could hold one lock; "+
			"call Setup or run quorum doctor as the owner of its tables, while no dump is running")
	}
	if s.publicFromDSN && s.createdTables.Load() {
		all = append(all, "quorum created its tables and functions in the schema public, "+publicCause+
			"; unless you intend that, drop them and remove the parameter before other clients use the store")
	}
	if s.sweeper.denied.Load() {
		all = append(all, "idle rows cannot be deleted; grant DELETE on "+s.schema+".lock")
	}
	if s.allowsPlaintext {
		all = append(all, "the DSN specifies certificates, but its sslmode allows connections without TLS; use sslmode=verify-full, or remove the certificate parameters")
	}
	if s.limits.Doubles {
		all = append(all, "the *sql.DB has an unknown driver that may resend requests, so every release leaves "+
			"a tombstone; use a pgx pool or pgx's stdlib driver")
	}
	if !s.limits.Watches {
		all = append(all, "the driver of the *sql.DB does not support LISTEN, so waiters poll; use a pgx pool or ListenOn")
	}
	return all
}

// publicCause explains how a store usually comes to use the schema public.
const publicCause = "because the DSN has schema=public, as Prisma's connection strings do"

// Hints lists optional improvements, such as functions that the schema lacks. Unlike [Store.Advice],
// they are not logged, and quorum doctor shows them without failing. The store learns which
// functions exist from Setup or an acquisition.
func (s *Store) Hints() []string {
	var all []string
	const install = "call Setup or run quorum doctor as the schema's owner, and grant EXECUTE on "
	if needsOwner(s.fast.Load()) {
		all = append(all, "locks are slower because the functions "+s.schema+".*_v2 are missing or not executable; "+install+"them")
	}
	if needsOwner(s.tickets.Load()) {
		all = append(all, "the order of waiters depends on the server's clock because the function "+s.schema+
			".ticket_v3 is missing or not executable; "+install+"it")
	}
	if s.publicFromDSN && !s.createdTables.Load() {
		all = append(all, "quorum's tables and functions are in the schema public, "+publicCause+
			"; a migration tool may drop them, but locks in another schema are independent, so change it only while all clients are stopped")
	}
	return all
}

// needsOwner reports whether functions in the given state stay unusable until the schema's owner acts.
func needsOwner(state fastState) bool { return state == fastUnavailable || state == fastInstallable }
