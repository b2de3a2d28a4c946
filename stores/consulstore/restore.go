package consulstore

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// A cluster that is restored from a snapshot has lost the votes granted since, although their holders are still
// working. Clients must notice that and start a quarantine. For example, a client has written a key at index 900, and
// later finds that key at index 500.
//
// Consul's Raft index keeps increasing across a snapshot restore. The only evidence of a
// restore is a key whose index is lower than one that a client has seen, and the next write
// of that key destroys the evidence. Two kinds of key provide it:
//
//   - lastKey is written whenever a vote, a value or the record is. All clients
//     check it, but any client that never saw the lost state overwrites it.
//   - Each client also writes one of its two witness keys, and names that key in lastKey.
//     Clients check the witness of the newest write that they know of. Its only writer is
//     a client that has seen that write, and that detects the restore too.
//
// Clients pick their pair out of 256 keys at random, so that witnesses need no cleanup. If
// two clients share a pair, it protects them from each other no better than lastKey does.

// checkpoint is the newest state of the cluster that a client has seen.
type checkpoint struct {
	last      modelstore.Position // of lastKey
	witness   modelstore.Position // of the key that witnessID selects; zero if none is known
	witnessID uint8               // one of the 256 witness keys; see witnessKey

	// lossesSeen increases whenever this client learns that the cluster has lost data. Unlike the
	// record's Life, it is not stored, and increases even before the quarantine starts.
	lossesSeen int
}

// lostIndex is the index of checkpoint.last after data loss was detected. Every state is
// then older than the checkpoint, until a quarantine increments the record's Life.
const lostIndex = math.MaxUint64

// provenBy reports whether a key that still has this index proves that nothing up to the
// checkpoint was lost.
func (c checkpoint) provenBy(index uint64) bool {
	return index >= max(c.last.Index, c.witness.Index, 1)
}

// history tracks the checkpoint of a client. The zero value is ready to use.
type history struct {
	mu     sync.Mutex
	newest checkpoint
}

func (h *history) checkpoint() checkpoint {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.newest
}

func (h *history) advanceLast(to modelstore.Position) {
	h.mu.Lock()
	defer h.mu.Unlock()
	from := h.newest.last
	if !from.Before(to) {
		return
	}
	if to.Index == lostIndex || (from.Life > 0 && to.Life > from.Life) {
		h.newest.lossesSeen++
	}
	h.newest.last = to
}

func (h *history) advanceWitness(witnessID uint8, to modelstore.Position) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.newest.witness.Before(to) {
		h.newest.witness = to
		h.newest.witnessID = witnessID
	}
}

// observe records a header and reports whether the cluster has lost data. The checkpoint must
// date from before the request was sent, because a later one may be newer than the response.
func (h *history) observe(known checkpoint, seen *header) (lost bool) {
	last := modelstore.Position{Life: seen.record.Life, Index: seen.last}
	witness := modelstore.Position{Life: seen.record.Life, Index: seen.witness}
	if last.Before(known.last) || witness.Before(known.witness) {
		h.advanceLast(modelstore.Position{Life: known.last.Life, Index: lostIndex})
		return true
	}
	h.advanceLast(last)
	_, name, _ := strings.Cut(seen.lastValue, " ") // the name of the witness is optional
	if witnessID, err := strconv.ParseUint(name, 16, 8); err == nil {
		h.advanceWitness(uint8(witnessID), last)
	}
	return false
}

func witnessKey(witnessID uint8) string { return fmt.Sprintf("%s%02x", witnessDir, witnessID) }

// nextWitness selects the witness key to write. It avoids the one that is being checked, so that
// the evidence of a restore survives a write whose response is lost.
func (s *Store) nextWitness(known checkpoint) uint8 {
	if known.witnessID == s.ownWitness {
		return s.ownWitness ^ 1
	}
	return s.ownWitness
}

// touch advances the index of a key. The value is random because Consul ignores a write that
// changes nothing.
func (s *Store) touch(key string, witnessID uint8) *api.TxnOp {
	op := s.op(api.KVSet, key)
	op.KV.Value = fmt.Appendf(nil, "%x %02x", rand.Uint64(), witnessID)
	return op
}

// quarantineIfRestored starts the quarantine for data loss that this client has detected,
// because it may be the only one that can. On failure, its next request tries again.
func (s *Store) quarantineIfRestored(ctx context.Context, r quorum.Request) {
	if s.history.checkpoint().last.Index == lostIndex {
		_, _ = s.ReadStep(ctx, r)
	}
}
