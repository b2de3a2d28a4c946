package modelstore

// Crowded reports whether the call should give up because of contention. Only released stores call it.
func (r *Race) Crowded() bool { return r.lost >= 5 }
