package storetest

import (
	"context"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// reference runs the model in memory with a manual clock. All stores are compared with it.
type reference struct {
	mu    sync.Mutex
	now   model.Time
	rec   model.Record
	names map[string]*model.KeyState
}

// newReference returns an empty reference store.
func newReference(now time.Time) (*reference, quorum.Store) {
	r := &reference{now: model.Time(now.UnixMicro()), names: map[string]*model.KeyState{}}
	r.rec = model.NewRecord("reference", "run", r.now)
	return r, modelstore.New("reference", quorum.Limits{Shares: true, Queues: true}, "reference", r)
}

func (r *reference) advance(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.now = r.now.Add(d)
}

// Update implements modelstore.Backend.
func (r *reference) Update(ctx context.Context, key string, f func(*model.Record, *model.KeyState, model.Time)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return quorum.Undelivered(err)
	}
	state := r.names[key]
	if state == nil && key != "" {
		state = &model.KeyState{}
		r.names[key] = state
	}
	f(&r.rec, state, r.now)
	return nil
}

// View implements modelstore.Backend.
func (r *reference) View(ctx context.Context, key string, f func(*model.Record, *model.KeyState, model.Time)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	rec, state := r.rec, model.KeyState{}
	if n := r.names[key]; n != nil {
		state = n.Clone()
	}
	f(&rec, &state, r.now)
	return ctx.Err()
}
