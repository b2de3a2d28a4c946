package consulstore

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
)

// Keys in Consul, relative to the prefix. A prefix cannot contain a colon, so keys under different
// prefixes never collide.
const (
	setDir        = ":set/"
	recordKey     = setDir + "record"
	lastKey       = setDir + "last"
	quarantineDir = setDir + "quarantine/"
	sweepKey      = setDir + "sweep"
	witnessDir    = ":witness/"
	locksDir      = ":name/"
	wakeDir       = ":bell/"
	valuesDir     = ":value/"         // separate from the lock directories, which clients read and clean as a whole
	expiryDir     = ":expiry/"        // the index of the values that expire
	completeKey   = setDir + "values" // the base of the record for which no value is missing

	countPart  = "count"
	queuePart  = "queue"
	inboxPart  = queuePart + "/"
	votePart   = "vote/"
	tombPart   = "tomb/"
	forcedPart = "forced/"
)

// lockDir returns the key prefix of a lock. It also escapes dots, because "." and ".." are
// special in a URL path.
func lockDir(name string) string {
	return locksDir + strings.ReplaceAll(url.QueryEscape(name), ".", "%2E") + "/"
}

// fitsInURL reports whether the keys of a lock can be named in the path of a request. Consul 1.22
// rejects a path that contains "..", even if the dots are escaped. Transactions accept any key.
func fitsInURL(name string) bool { return !strings.Contains(name, "..") }

// wakeKeysDir returns the key prefix of a lock's wake keys.
func wakeKeysDir(name string) string {
	return wakeDir + strings.TrimPrefix(lockDir(name), locksDir)
}

// valueDir returns the key prefix of a lock's value.
func valueDir(name string) string { return valuesDir + strings.TrimPrefix(lockDir(name), locksDir) }

const version = 1

// recordValue is the stored form of [model.Record].
type recordValue struct {
	Version    int      `json:"version"`
	Sets       []string `json:"sets"` // fingerprints
	Step       int64    `json:"step"`
	Base       int64    `json:"base"`
	Quarantine string   `json:"quarantine,omitempty"` // the session of the key that exists while the quarantine has time left
	End        int64    `json:"end,omitempty"`        // the approximate end, in microseconds by the clock of the client that started it
	Lost       bool     `json:"lost,omitempty"`
	// Life counts the detected data losses. Together with the index of the last transaction it
	// forms a position that never decreases; see modelstore.Position.
	Life int64 `json:"life"`
}

// countValue is the state of a lock that outlives its votes.
type countValue struct {
	Number int64 `json:"number"` // the last token, 0 for none
	Writer bool  `json:"writer"` // that token was issued to an exclusive holder
	Keep   int64 `json:"keep"`   // a hint for when this may be deleted, in microseconds by a client's clock
	Votes  int   `json:"votes"`  // the number of votes at the time of writing; any that are missing have expired
	Last   uint8 `json:"last"`   // how the previous lease ended, as a core.Previous
	// Served is the waiter that was most recently granted the lock. Its queue entry is ignored.
	Served string `json:"served,omitempty"`
	// Writes increases with every write. Consul ignores a write that changes nothing, but
	// transactions that are based on an earlier read must still fail.
	Writes int64 `json:"writes"`
}

// voteValue is one vote.
type voteValue struct {
	Owner   string `json:"owner"`
	Attempt uint32 `json:"attempt"`
	Shared  bool   `json:"shared,omitempty"`
	Token   int64  `json:"token"`
	Since   int64  `json:"since"` // in microseconds by the holder's clock
	TTL     int64  `json:"ttl"`   // of the session without its padding, in microseconds
	Label   string `json:"label,omitempty"`
}

// tombValue rejects an owner's delayed requests, up to and including this attempt.
type tombValue struct {
	Owner   string `json:"owner"`
	Attempt uint32 `json:"attempt"`
}

// forcedValue lists the owners whose votes a takeover removed, with the new holder's label.
type forcedValue struct {
	Owners []string `json:"owners"`
	Label  string   `json:"label,omitempty"`
}

// lockValue is the value of a lock.
type lockValue struct {
	Text string `json:"text"`
	End  int64  `json:"end"` // the last high-water mark at which the value is valid
}

// sweepValue is the progress of a pending cleanup.
type sweepValue struct {
	Next    string `json:"next,omitempty"`    // the first directory that has not been cleaned
	Claimed int64  `json:"claimed,omitempty"` // when a client last worked on it, in microseconds by its clock
}

func encode(v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // unreachable for structs of numbers and strings
	}
	return text
}

// decode parses the value of a key. Its error omits the value, which may contain owner IDs.
func decode(key string, text []byte, v any) error {
	if json.Unmarshal(text, v) != nil {
		return corrupt(key)
	}
	return nil
}

func corrupt(key string) error {
	return fmt.Errorf("the value of %s is corrupt or was written by an incompatible version; use a different prefix", key)
}
