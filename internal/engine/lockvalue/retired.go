package lockvalue

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/register"
)

// When a membership change takes a set out of use, it writes a retirement record: a lock value under a
// reserved key that contains the set's fingerprint. The fingerprint cannot be added to the sets that a
// store serves, because an additional one means that a change is in progress. Like any other value,
// the record is restored after data loss and copied by later changes.

const (
	retiredPrefix    = core.MarkerPrefix + "retired:"
	retiredRetention = 400 * 24 * time.Hour
)

func retiredKey(set core.Fingerprint) string { return fmt.Sprintf("%s%016x", retiredPrefix, set) }

// IsReserved reports whether the value of a key belongs to this package and not to a lock or a job.
func IsReserved(key string) bool { return key == RecordKey || strings.HasPrefix(key, retiredPrefix) }

func isUserKey(key string) bool { return !IsReserved(key) }

// Retire records in a store that sets are retired.
func Retire(ctx context.Context, s Store, sets []core.Fingerprint) error {
	until := time.Now().Add(retiredRetention).Unix()
	record := register.Value{Version: register.Version{Token: until, Seq: 1}, Text: "retired", Until: until}
	for _, set := range sets {
		for have := (register.Value{}); record.Compare(have.Version) > 0; {
			a, err := s.Swap(ctx, retiredKey(set), have, record)
			if err != nil {
				return err
			}
			have = a.Value
		}
	}
	return nil
}

// IsRetired reports whether a store records that a set is retired.
func IsRetired(ctx context.Context, s Store, set core.Fingerprint) (bool, error) {
	a, err := read(ctx, s, retiredKey(set))
	return a.Value != register.Value{}, err
}
