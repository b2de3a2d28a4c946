//go:build unix

package handle

import (
	"encoding/base64"
	"fmt"
	"hash/crc32"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/engine/leasedata"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// Handle identifies the leases of one quorum acquire. It contains their owner IDs, so no message may
// show it.
//
// Its text is one shell word of fields that are separated by dots: the fencing token, each marshaled
// lease in base64, and a checksum. Later releases must be able to read it.
type Handle struct {
	Token  int64
	Leases []Lease
}

// Lease is a result of [quorum.Lease.Marshal], with the fields that identify its votes.
type Lease struct {
	Data  []byte
	Key   string
	Owner string // as in [quorum.Holder]
	TTL   time.Duration
}

// Owns reports whether a vote belongs to the lease.
func (l Lease) Owns(vote quorum.Holder) bool { return vote.Owner == l.Owner }

// Last returns the lease that stands for the handle in messages.
func (h Handle) Last() Lease { return h.Leases[len(h.Leases)-1] }

func (h Handle) Encode() string {
	text := strconv.FormatInt(h.Token, 10)
	for _, lease := range h.Leases {
		text += "." + base64.RawURLEncoding.EncodeToString(lease.Data)
	}
	return withChecksum(text)
}

func withChecksum(text string) string {
	return fmt.Sprintf("%s.%08x", text, crc32.ChecksumIEEE([]byte(text)))
}

var ErrInvalid = exit.Usagef("the input is not a complete handle; pass the output of quorum acquire, not the key")

// handleSizeLimit bounds the input if a log or a device is passed by mistake.
const handleSizeLimit = 1 << 20

// Read parses the argument, or stdin if the argument is "-".
func Read(argument string, stdin io.Reader) (Handle, error) {
	if argument != "-" {
		return Parse(argument)
	}
	content, err := io.ReadAll(io.LimitReader(stdin, handleSizeLimit))
	if err != nil {
		return Handle{}, exit.Usagef("cannot read the handle from standard input: %v", err)
	}
	return Parse(machinestores.PlainText(content))
}

// Parse ignores the whitespace and quotation marks that files and variables may add.
func Parse(text string) (h Handle, err error) {
	text = strings.Trim(text, " \t\r\n\ufeff\"'")
	if text == "" {
		return h, exit.Usagef("the handle is empty; check for an unset shell variable or a failed quorum acquire")
	}
	fields := strings.Split(text, ".")
	last := len(fields) - 1
	if last < 2 || withChecksum(strings.Join(fields[:last], ".")) != text {
		return h, ErrInvalid
	}
	if h.Token, err = strconv.ParseInt(fields[0], 10, 64); err != nil {
		return h, ErrInvalid
	}
	for _, field := range fields[1:last] {
		data, err := base64.RawURLEncoding.DecodeString(field)
		if err != nil {
			return h, ErrInvalid
		}
		lease, ok := ParseLease(data)
		if !ok {
			return h, ErrInvalid
		}
		h.Leases = append(h.Leases, lease)
	}
	return h, nil
}

func ParseLease(data []byte) (lease Lease, ok bool) {
	summary, ok := leasedata.Summarize(data)
	if !ok {
		return Lease{}, false
	}
	voter := quorum.Owner{ID: quorum.OwnerID(summary.Owner), Attempt: summary.Attempt}
	return Lease{Data: data, Key: summary.Key, Owner: voter.Digest(), TTL: summary.TTL}, true
}
