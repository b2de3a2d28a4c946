package modelstore

// Crowded reports whether the call should give up because of contention. Only released stores call it.
func (r *Race) Crowded() bool { return r.lost >= 5 }

// Former type names, which released modules use.
type (
	Teller            = Notifier
	Text[V any]       = ValueSnapshot[V]
	Texts[V any]      = ValueCache[V]
	TextServer[V any] = ValueServer[V]
)
