package credentials

import (
	"sync"
	"time"
)

// maxPause is short enough for a lease with the default TTL to survive one pause.
const maxPause = 3 * time.Second

// Pause keeps a store from repeating a rejected login. A waiter retries up to a hundred times a second,
// and each retry needs a new connection. With a mistyped password, a server that counts failed logins,
// such as Supavisor, would soon block every client on that host.
//
// During a pause, logins with the same credentials fail without reaching the server. A pause lasts as long
// as the server has been rejecting them, up to maxPause, so a single rejection delays no renewal. Open
// connections are not affected. The zero value is ready for concurrent use.
type Pause struct {
	mu          sync.Mutex
	credentials string // of the latest login
	rejection   error  // nil unless the latest login was rejected
	since       time.Time
	length      time.Duration
	next        time.Time
}

// Begin returns nil if a login may be tried, and otherwise the latest rejection. credentials is any
// text that changes with the user or the password.
func (p *Pause) Begin(credentials string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if outdated := time.Since(p.next) > maxPause; outdated || credentials != p.credentials {
		p.credentials, p.rejection = credentials, nil
	}
	if p.rejection != nil && time.Now().Before(p.next) {
		return p.rejection
	}
	p.next = time.Now().Add(p.length) // concurrent logins fail until this one has ended
	return nil
}

// End records the result of a login. Any result but a rejection ends the pause.
func (p *Pause) End(err error, rejected bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !rejected {
		p.rejection = nil
		return
	}
	now := time.Now()
	if p.rejection == nil {
		p.since = now
	}
	p.rejection, p.length = err, min(now.Sub(p.since), maxPause)
	p.next = now.Add(p.length)
}
