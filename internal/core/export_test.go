package core

// Notices returns and clears the pending notices.
func (l *Lease) Notices() []Notice { return l.AppendNotices(nil) }
