// Package leasedata serializes a lease so that another process can resume it, for example the successor of a server that
// restarts. The text names the owner and the tokens of its votes, which stay in the stores. Checksums detect text that
// was damaged on the way.
package leasedata

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Lease is a serialized lease. Its JSON encoding is a stored format: fields may be added but
// never renamed.
type Lease struct {
	Version int
	Key     string
	Owner   string
	Attempt uint32
	Token   int64 // the token of the votes that Votes does not list
	Given   int64 `json:",omitempty"` // the fencing token, if it is below Token
	Mode    core.Mode
	TTL     time.Duration
	Set     uint64
	Sum     uint32 `json:",omitempty"` // checksum of the fields above; optional

	// Sum does not cover the fields below, so that a reader without them can verify it.

	LastWrite uint32 `json:",omitempty"` // the highest sequence number of the lease's writes of values
	FullSum   uint32 `json:",omitempty"` // checksum that also covers LastWrite; absent without LastWrite

	// Votes lists the votes above Token. It has its own checksum, so that a reader without this field can verify the others.
	Votes    []Vote `json:",omitempty"`
	VotesSum uint32 `json:",omitempty"`

	// Transfer is the lock that a process must release in order to continue the lease, which only one can do.
	// It has its own checksums. Without it, the lease can be resumed repeatedly.
	Transfer *Lease `json:",omitempty"`
}

// Vote is the token of a lease's vote in one store.
type Vote struct {
	Store    string
	Token    int64
	Unproven bool `json:",omitempty"` // see [core.RepairedVote]
}

const version = 1

// sum returns the value of Sum.
func (h Lease) sum() uint32 {
	h.LastWrite = 0
	return h.checksum()
}

// fullSum returns the value of FullSum.
func (h Lease) fullSum() uint32 {
	if h.LastWrite == 0 {
		return 0
	}
	return h.checksum()
}

// votesSum returns the value of VotesSum.
func (h Lease) votesSum() uint32 {
	if len(h.Votes) == 0 {
		return 0
	}
	text, _ := json.Marshal(h.Votes) // it has only strings and numbers
	return max(crc32.ChecksumIEEE(text), 1)
}

func (h Lease) checksum() uint32 {
	h.Sum, h.FullSum, h.Votes, h.VotesSum, h.Transfer = 0, 0, nil, 0, nil
	text, _ := json.Marshal(h) // it has only strings and numbers
	return max(crc32.ChecksumIEEE(text), 1)
}

// inRange reports whether a held lease can have the values of h.
func (h Lease) inRange() bool {
	validOwner := len(h.Owner) == hex.EncodedLen(len(core.ID{})) && h.Attempt >= 1
	validTokens := 0 <= h.Given && h.Given < h.Token
	return validOwner && validTokens && h.Mode <= core.Shared
}

// Encode returns h as one line of text. It sets Version and the checksums.
func Encode(h Lease) ([]byte, error) { return json.Marshal(h.sealed()) }

// sealed returns a copy of h with Version and the checksums.
func (h Lease) sealed() *Lease {
	h.Version = version
	h.Sum, h.FullSum, h.VotesSum = h.sum(), h.fullSum(), h.votesSum()
	if h.Transfer != nil {
		h.Transfer = h.Transfer.sealed()
	}
	return &h
}

// Decode parses and validates the output of Encode.
func Decode(data []byte) (h Lease, err error) {
	if err = json.Unmarshal(data, &h); err != nil {
		return h, err
	}
	return h, h.check()
}

func (h Lease) check() error {
	switch {
	case h.Version != version:
		return fmt.Errorf("unsupported format version %d (expected %d)", h.Version, version)
	case h.Sum != 0 && h.Sum != h.sum(), h.FullSum != h.fullSum(), h.VotesSum != h.votesSum():
		return errors.New("checksum mismatch")
	case !h.inRange():
		return errors.New("a field is missing or out of range")
	}
	if _, err := hex.DecodeString(h.Owner); err != nil || h.Transfer == nil {
		return err
	}
	return h.Transfer.check()
}

// ID returns the owner's ID in binary form. h must come from Decode.
func (h Lease) ID() (id core.ID) {
	_, _ = hex.Decode(id[:], []byte(h.Owner)) // Decode has validated it
	return id
}

// Summary identifies the votes of a serialized lease.
type Summary struct {
	Key     string
	Owner   core.ID
	Attempt uint32
	TTL     time.Duration
}

// Summarize reads the output of Encode. Unlike Decode, it checks neither the version nor the
// checksums, so it also identifies a lease that this release cannot resume.
func Summarize(data []byte) (s Summary, ok bool) {
	var h Lease
	if err := json.Unmarshal(data, &h); err != nil {
		return Summary{}, false
	}
	owner, err := hex.DecodeString(h.Owner)
	if err != nil || len(owner) != len(core.ID{}) {
		return Summary{}, false
	}
	return Summary{Key: h.Key, Owner: core.ID(owner), Attempt: h.Attempt, TTL: h.TTL}, true
}

// WithToken updates the output of Encode for a lease whose votes have a higher token than the data shows.
// The result is suitable only for releasing the lock, because it omits the fencing token that the
// holder was given and the sequence number of its writes.
func WithToken(data []byte, token int64) ([]byte, error) {
	h, err := Decode(data)
	if err != nil {
		return nil, err
	}
	h.Token = token
	h.Given = 0
	h.LastWrite = 0
	return Encode(h)
}
