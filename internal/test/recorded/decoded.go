package recorded

import (
	"context"
	"testing"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
)

// Decoded is what a store's decoder reads for one key.
type Decoded struct {
	Record   model.Record
	Lock     model.KeyState
	Value    string
	ValueEnd int64 // the last step in which the value is valid
	Complete int64 // the base for which no value is missing
}

// CheckDecoder is [Recording.Check] for a store that runs the model in the client, so it needs no server.
func (r Recording) CheckDecoder(t *testing.T, decode func(key string, now model.Time) (Decoded, error)) {
	s := &decodingStore{decode: decode, now: model.Time(r.Time().UnixMicro())}
	s.Store = modelstore.New("a", quorum.Limits{Shares: true, Queues: true}, "", s)
	r.Check(t, s)
}

// decodingStore responds to each request from the recorded data, and discards all writes.
type decodingStore struct {
	*modelstore.Store
	decode func(key string, now model.Time) (Decoded, error)
	now    model.Time
}

func (s *decodingStore) View(_ context.Context, key string, f func(*model.Record, *model.KeyState, model.Time)) error {
	d, err := s.decode(key, s.now)
	if err == nil {
		f(&d.Record, &d.Lock, s.now)
	}
	return err
}

func (s *decodingStore) Update(ctx context.Context, key string, f func(*model.Record, *model.KeyState, model.Time)) error {
	return s.View(ctx, key, f)
}

func (s *decodingStore) SwapValue(_ context.Context, r quorum.Request, _, _ string) (string, bool, error) {
	d, err := s.decode(r.Key, s.now)
	if d.ValueEnd < d.Record.Step {
		d.Value = ""
	}
	return d.Value, d.Record.Standing == model.Voting && d.Record.Base == d.Complete, err
}
