package pgstore

// AllowVolatile permits lock values and [quorum.Locker.Once] although fsync is off or the value table is unlogged.
// After a crash, values can then be missing or stale, and completed jobs can run again.
func AllowVolatile() Option {
	return func(s *Store) error {
		s.allowVolatile = true
		return nil
	}
}

// volatileSQL yields the reason for [Store.Volatile]. synchronous_commit is irrelevant, because begin_call turns it on.
const volatileSQL = `case when current_setting('fsync') = 'off' then 'fsync is off: turn it on'
		when (select relpersistence from pg_class where oid = 'SCHEMA.value'::regclass) = 'u'
			then 'the value table is unlogged: run ALTER TABLE SCHEMA.value SET LOGGED'
		else '' end`

// Volatile returns why a crash of the server would lose lock values, or "". known is true once SwapValue has succeeded.
func (s *Store) Volatile() (reason string, known bool) {
	last := s.volatile.Load()
	if s.allowVolatile || last == nil {
		return "", s.allowVolatile
	}
	return *last, true
}
