package storetest

import (
	"context"
	"sync"

	"github.com/quorumlock/quorum"
)

// Unwrap returns a chain of wrappers for the optional interfaces of the wrapped store, which ends
// with the store itself. Spoiled does not implement those interfaces directly, so that [quorum.As]
// finds only the ones that the wrapped store has.
func (s *Spoiled) Unwrap() quorum.Store {
	under := s.wrapped()
	chain := under
	if _, ok := quorum.As[quorum.Inspector](under); ok {
		chain = &inspector{link{s, chain}}
	}
	if _, ok := quorum.As[quorum.Lister](under); ok {
		chain = &lister{link{s, chain}}
	}
	if _, ok := quorum.As[quorum.ValueStore](under); ok {
		chain = &valueStore{link{s, chain}}
	}
	if _, ok := quorum.As[quorum.HighWater](under); ok {
		chain = &highWater{link{s, chain}}
	}
	if _, ok := quorum.As[quorum.CounterScanner](under); ok {
		chain = &counterScanner{link{s, chain}}
	}
	if _, ok := quorum.As[quorum.Membership](under); ok {
		chain = &membership{link{s, chain}}
	}
	if _, ok := quorum.As[quorum.Watcher](under); ok {
		chain = &watcher{link{s, chain}}
	}
	return chain
}

// link is one wrapper in the chain that Unwrap returns.
type link struct {
	*Spoiled
	next quorum.Store
}

func (l link) Unwrap() quorum.Store { return l.next }

// throughOptional is like through for a method of the optional interface I. The wrapped store may lack
// that interface after [Spoiled.Replace].
func throughOptional[I, T any](ctx context.Context, s *Spoiled, v Verb, r quorum.Request, pass func(context.Context, I) (T, error)) (T, error) {
	return through(ctx, s, v, r, func(ctx context.Context) (none T, _ error) {
		under, ok := quorum.As[I](s.wrapped())
		if !ok {
			return none, quorum.Undelivered(quorum.ErrUnsupported)
		}
		return pass(ctx, under)
	})
}

type inspector struct{ link }

func (i *inspector) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	return throughOptional(ctx, i.Spoiled, VerbInspect, r, func(ctx context.Context, under quorum.Inspector) (quorum.State, error) {
		return under.Inspect(ctx, r)
	})
}

type lister struct{ link }

func (l *lister) List(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	return throughOptional(ctx, l.Spoiled, VerbList, r, func(ctx context.Context, under quorum.Lister) (quorum.Page, error) {
		return under.List(ctx, r, from)
	})
}

type counterScanner struct{ link }

func (c *counterScanner) HighestCounter(ctx context.Context, r quorum.Request) (int64, error) {
	return throughOptional(ctx, c.Spoiled, VerbList, r, func(ctx context.Context, under quorum.CounterScanner) (int64, error) {
		return under.HighestCounter(ctx, r)
	})
}

type highWater struct{ link }

func (h *highWater) ReadStep(ctx context.Context, r quorum.Request) (quorum.Step, error) {
	return throughOptional(ctx, h.Spoiled, VerbReadStep, r, func(ctx context.Context, under quorum.HighWater) (quorum.Step, error) {
		return under.ReadStep(ctx, r)
	})
}

func (h *highWater) Raise(ctx context.Context, r quorum.Request, o quorum.Raise) error {
	_, err := throughOptional(ctx, h.Spoiled, VerbRaise, r, func(ctx context.Context, under quorum.HighWater) (struct{}, error) {
		return struct{}{}, under.Raise(ctx, r, o)
	})
	return err
}

type membership struct{ link }

func (m *membership) Serves(ctx context.Context, r quorum.Request) ([]quorum.Fingerprint, error) {
	return throughOptional(ctx, m.Spoiled, VerbServes, r, func(ctx context.Context, under quorum.Membership) ([]quorum.Fingerprint, error) {
		return under.Serves(ctx, r)
	})
}

func (m *membership) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	_, err := throughOptional(ctx, m.Spoiled, VerbServe, r, func(ctx context.Context, under quorum.Membership) (struct{}, error) {
		return struct{}{}, under.Serve(ctx, r, from, to)
	})
	return err
}

type watcher struct{ link }

// Watch runs until its context is done, even with faults that let a request outlive its call.
// Faults apply only to the start of the watch. A request that outlives the call never calls tell
// after Watch has returned.
func (w *watcher) Watch(ctx context.Context, r quorum.Request, tell func(quorum.Wake)) error {
	var mu sync.Mutex
	returned := false
	defer func() {
		mu.Lock()
		defer mu.Unlock()
		returned = true
	}()
	forward := func(wake quorum.Wake) {
		mu.Lock()
		defer mu.Unlock()
		if !returned {
			tell(wake)
		}
	}
	_, err := throughOptional(ctx, w.Spoiled, VerbWatch, r, func(_ context.Context, under quorum.Watcher) (struct{}, error) {
		return struct{}{}, under.Watch(ctx, r, forward)
	})
	return err
}

type valueStore struct{ link }

func (v *valueStore) SwapValue(ctx context.Context, r quorum.Request, old, put string) (string, bool, error) {
	type response struct {
		now      string
		complete bool
	}
	a, err := throughOptional(ctx, v.Spoiled, VerbValue, r, func(ctx context.Context, under quorum.ValueStore) (response, error) {
		now, complete, err := under.SwapValue(ctx, r, old, put)
		return response{now, complete}, err
	})
	return a.now, a.complete, err
}

func (v *valueStore) ListValues(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	return throughOptional(ctx, v.Spoiled, VerbValue, r, func(ctx context.Context, under quorum.ValueStore) (quorum.Page, error) {
		return under.ListValues(ctx, r, from)
	})
}

func (v *valueStore) CompleteValues(ctx context.Context, r quorum.Request, base int64) error {
	_, err := throughOptional(ctx, v.Spoiled, VerbValue, r, func(ctx context.Context, under quorum.ValueStore) (struct{}, error) {
		return struct{}{}, under.CompleteValues(ctx, r, base)
	})
	return err
}
