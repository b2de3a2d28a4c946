package batch

import "sync/atomic"

// Lead names one of a [Caller]'s keys that a store may acquire on a separate connection, because it believes
// that key to be free. That saves the round trip of the shared read. The read of the other keys does not
// wait for it. The zero value has no key yet.
type Lead struct{ key atomic.Pointer[string] }

// Claim makes key the lead unless another one is, and reports whether key is the lead.
func (l *Lead) Claim(key string) bool {
	l.key.CompareAndSwap(nil, &key)
	return *l.key.Load() == key
}
