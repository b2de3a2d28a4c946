package modelstore

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
)

// Replacing a lock value on a server that cannot run code takes a read and a conditional write. The caller has
// usually just read the value, however, for example to increment a number in it. The cache keeps the version from
// that read, so the write needs one round trip. If another client has changed the value, the write fails and the
// value is read again.

// ValueSnapshot is a consistent snapshot of a lock value and the store's record, for a [quorum.ValueStore].
type ValueSnapshot[Version any] struct {
	Record   model.Record
	Complete int64 // the record's base at which the store's values were last complete
	Text     string
	End      int64   // the last step in which the value is valid
	Version  Version // used by the server for compare-and-swap
}

// now returns the value, or "" if it has expired.
func (t *ValueSnapshot[Version]) now() string {
	if t.Record.Step > t.End {
		return ""
	}
	return t.Text
}

// ValueServer is the interface through which [ValueCache] uses a server that cannot run client code.
type ValueServer[Version any] interface {
	// ReadText reads a key's value.
	ReadText(ctx context.Context, name string) (*ValueSnapshot[Version], error)
	// WriteText replaces the value and returns the new snapshot. It returns nil without writing if
	// the value or the record has changed since before was read.
	WriteText(ctx context.Context, name string, before *ValueSnapshot[Version], text string, end int64) (*ValueSnapshot[Version], error)
	// CleanTexts removes expired values in the background.
	CleanTexts()
}

const (
	maxCachedValues  = 200 // maximum number of cached values
	writesPerCleanup = 64  // on average, one in this many writes triggers a cleanup
)

// ValueCache implements SwapValue for a [quorum.ValueStore]. It caches the values that it reads, so
// that a subsequent write takes one round trip. The zero value is ready to use.
type ValueCache[Version any] struct {
	mu    sync.Mutex
	known map[string]*ValueSnapshot[Version]
}

// Swap implements [quorum.ValueStore.SwapValue]. now is the local wall-clock time.
func (t *ValueCache[Version]) Swap(ctx context.Context, s ValueServer[Version], r *quorum.Request, old, put string, now model.Time) (string, bool, error) {
	found, err := t.swap(ctx, s, r, old, put, now)
	if err != nil {
		return "", false, err
	}
	t.remember(r.Key, found)
	return found.now(), found.Record.Standing == model.Voting && found.Record.Base == found.Complete, nil
}

// swap returns the server's resulting state. It never responds from the cache alone.
func (t *ValueCache[Version]) swap(ctx context.Context, s ValueServer[Version], r *quorum.Request, old, put string, now model.Time) (*ValueSnapshot[Version], error) {
	found := t.take(r.Key)
	for {
		admitted := found != nil && found.Record.Admits(uint64(r.Set))
		if admitted && found.now() == old && put != old {
			after, err := s.WriteText(ctx, r.Key, found, put, lastStep(&found.Record, now, r.Keep))
			if err != nil || after != nil {
				if rand.N(writesPerCleanup) == 0 {
					s.CleanTexts()
				}
				return after, err
			}
		}
		var err error
		if found, err = s.ReadText(ctx, r.Key); err != nil {
			return nil, err
		}
		if !found.Record.Admits(uint64(r.Set)) {
			return nil, &quorum.RefusedError{Outcome: quorum.OutcomeMismatch, Reason: "its stored quorum configuration differs"}
		}
		if found.now() != old || put == old {
			return found, nil
		}
	}
}

// lastStep returns the last step in which a value written now is valid. Clients share no clock, so
// values expire by the record's step, which follows their clocks. If the step is behind the local
// clock, the next request may advance it.
func lastStep(rec *model.Record, now model.Time, keep time.Duration) int64 {
	return max(rec.Step, int64(now)/core.StepPeriod.Microseconds()) + 1 + int64(keep/core.StepPeriod)
}

func (t *ValueCache[Version]) take(name string) *ValueSnapshot[Version] {
	t.mu.Lock()
	defer t.mu.Unlock()
	found := t.known[name]
	delete(t.known, name)
	return found
}

func (t *ValueCache[Version]) remember(name string, found *ValueSnapshot[Version]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.known == nil || len(t.known) == maxCachedValues {
		t.known = map[string]*ValueSnapshot[Version]{}
	}
	t.known[name] = found
}
