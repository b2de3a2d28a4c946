package lockvalue

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/engine/fanout"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/register"
)

// Server is a store's raw interface to values, which it keeps as opaque strings. Its calls may
// block, even after their context is done.
type Server interface {
	fanout.Store
	// Unsupported reports whether err means that the server is not set up for values.
	Unsupported(err error) bool
	HasRecord() bool // it supports ReadStep
	ReadStep(ctx context.Context, r core.Request) (core.Response, error)
	SwapValue(ctx context.Context, r core.Request, old, put string) (now string, complete bool, err error)
	ListValues(ctx context.Context, r core.Request, from string) (keys []string, next string, err error)
	CompleteValues(ctx context.Context, r core.Request, base int64) error
}

// NewStore returns the [Store] of a server. r has the MaxTTL, Set and Limit of every request.
// bulkLimit is the timeout for listing and copying, which can queue up in the server.
func NewStore(s Server, r core.Request, bulkLimit time.Duration) Store {
	return &serverStore{s, r, max(r.Limit, bulkLimit)}
}

// Patient returns a Store from [NewStore] with a longer timeout for its page and record. That is half of the
// bulkLimit, so that an [Operation] still has time to report why it has failed.
func Patient(s Store) Store {
	if s, ok := s.(*serverStore); ok {
		patient := *s
		patient.request.Limit = max(s.request.Limit, s.bulkLimit/2)
		return &patient
	}
	return s
}

type serverStore struct {
	Server
	request   core.Request
	bulkLimit time.Duration
}

func (s *serverStore) Epoch(ctx context.Context) (Epoch, error) {
	if !s.HasRecord() {
		return Epoch{}, nil
	}
	a, err := call(ctx, s.request.Limit, s, func(ctx context.Context) (core.Response, error) { return s.ReadStep(ctx, s.request) })
	return Epoch{Base: a.Step.Base, Quarantined: a.Step.Quarantine != "", Elapsed: a.Step.Over, Server: a.Server}, err
}

func (s *serverStore) Swap(ctx context.Context, key string, old, put register.Value) (register.Response, error) {
	r := s.request
	r.Key = key
	if key != RecordKey && key != RosterKey {
		r.Limit = s.bulkLimit
	}
	a, err := call(ctx, r.Limit, s, func(ctx context.Context) (register.Response, error) { return swapValue(ctx, s, r, old, put) })
	if s.Unsupported(err) {
		err = errors.Join(ErrUnsupported, err)
	}
	return a, err
}

func (s *serverStore) Keys(ctx context.Context, from string) (keys []string, next string, err error) {
	type page struct {
		keys []string
		next string
	}
	r := s.request
	r.Key, r.Limit = RecordKey, s.bulkLimit
	p, err := call(ctx, r.Limit, s, func(ctx context.Context) (p page, err error) {
		p.keys, p.next, err = s.ListValues(ctx, r, from)
		return p, err
	})
	return p.keys, p.next, err
}

func (s *serverStore) MarkComplete(ctx context.Context, base int64) error {
	_, err := call(ctx, s.request.Limit, s, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, s.CompleteValues(ctx, s.request, base)
	})
	return err
}

// call makes one call that returns within limit, even if the server ignores its context.
func call[T any](ctx context.Context, limit time.Duration, s Server, f func(context.Context) (T, error)) (zero T, _ error) {
	if err := ctx.Err(); err != nil {
		return zero, err
	}
	return fanout.One(ctx, limit, s, f)
}

// swapValue performs a compare-and-swap on one server, or a read if old equals put.
func swapValue(ctx context.Context, s Server, r core.Request, old, put register.Value) (register.Response, error) {
	r.Keep = max(time.Until(time.Unix(put.Until, 0)), time.Second)
	text, complete, err := s.SwapValue(ctx, r, encodeValue(old), encodeValue(put))
	if err != nil {
		return register.Response{}, err
	}
	v, err := decodeValue(text)
	return register.Response{Value: v, Complete: complete}, err
}

// encodeValue returns the stored format of a value: "TOKEN SEQ NONCE UNTIL TEXT".
func encodeValue(v register.Value) string {
	if v == (register.Value{}) {
		return ""
	}
	return fmt.Sprintf("%d %d %d %d %s", v.Token, v.Seq, v.Nonce, v.Until, v.Text)
}

func decodeValue(text string) (v register.Value, err error) {
	if text == "" {
		return v, nil
	}
	parts := strings.SplitN(text, " ", 5)
	if len(parts) < 5 {
		return v, errors.New("the stored value is corrupt")
	}
	var numbers [4]int64
	for i := range numbers {
		if numbers[i], err = strconv.ParseInt(parts[i], 10, 64); err != nil {
			return v, fmt.Errorf("the stored value is corrupt: %w", err)
		}
	}
	v.Version = register.Version{Token: numbers[0], Seq: uint32(numbers[1]), Nonce: uint32(numbers[2])}
	v.Until, v.Text = numbers[3], parts[4]
	return v, nil
}
