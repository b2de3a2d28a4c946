package core

// Member is the former name of [SetsResponse], which the root package still uses.
type Member = SetsResponse

// Raised is the former name of [Lease.Unresumable], which the root package still uses.
func (l *Lease) Raised() bool { return l.Unresumable() }
