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

type inspector struct{ link }

func (i *inspector) Inspect(ctx context.Context, r quorum.Request) (quorum.State, error) {
	return through(ctx, i.Spoiled, VerbInspect, r, func(ctx context.Context) (quorum.State, error) {
		under, ok := quorum.As[quorum.Inspector](i.wrapped())
		if !ok {
			return quorum.State{}, quorum.Undelivered(quorum.ErrUnsupported)
		}
		return under.Inspect(ctx, r)
	})
}

type lister struct{ link }

func (l *lister) List(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	return through(ctx, l.Spoiled, VerbList, r, func(ctx context.Context) (quorum.Page, error) {
		under, ok := quorum.As[quorum.Lister](l.wrapped())
		if !ok {
			return quorum.Page{}, quorum.Undelivered(quorum.ErrUnsupported)
		}
		return under.List(ctx, r, from)
	})
}

type counterScanner struct{ link }

func (c *counterScanner) HighestCounter(ctx context.Context, r quorum.Request) (int64, error) {
	return through(ctx, c.Spoiled, VerbList, r, func(ctx context.Context) (int64, error) {
		under, ok := quorum.As[quorum.CounterScanner](c.wrapped())
		if !ok {
			return 0, quorum.Undelivered(quorum.ErrUnsupported)
		}
		return under.HighestCounter(ctx, r)
	})
}

type highWater struct{ link }

func (h *highWater) ReadStep(ctx context.Context, r quorum.Request) (quorum.Step, error) {
	return through(ctx, h.Spoiled, VerbReadStep, r, func(ctx context.Context) (quorum.Step, error) {
		under, ok := quorum.As[quorum.HighWater](h.wrapped())
		if !ok {
			return quorum.Step{}, quorum.Undelivered(quorum.ErrUnsupported)
		}
		return under.ReadStep(ctx, r)
	})
}

func (h *highWater) Raise(ctx context.Context, r quorum.Request, o quorum.Raise) error {
	_, err := through(ctx, h.Spoiled, VerbRaise, r, func(ctx context.Context) (struct{}, error) {
		under, ok := quorum.As[quorum.HighWater](h.wrapped())
		if !ok {
			return struct{}{}, quorum.Undelivered(quorum.ErrUnsupported)
		}
		return struct{}{}, under.Raise(ctx, r, o)
	})
	return err
}

type membership struct{ link }

func (m *membership) Serves(ctx context.Context, r quorum.Request) ([]quorum.Fingerprint, error) {
	return through(ctx, m.Spoiled, VerbServes, r, func(ctx context.Context) ([]quorum.Fingerprint, error) {
		under, ok := quorum.As[quorum.Membership](m.wrapped())
		if !ok {
			return nil, quorum.Undelivered(quorum.ErrUnsupported)
		}
		return under.Serves(ctx, r)
	})
}

func (m *membership) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	_, err := through(ctx, m.Spoiled, VerbServe, r, func(ctx context.Context) (struct{}, error) {
		under, ok := quorum.As[quorum.Membership](m.wrapped())
		if !ok {
			return struct{}{}, quorum.Undelivered(quorum.ErrUnsupported)
		}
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
	_, err := through(ctx, w.Spoiled, VerbWatch, r, func(context.Context) (struct{}, error) {
		under, ok := quorum.As[quorum.Watcher](w.wrapped())
		if !ok {
			return struct{}{}, quorum.Undelivered(quorum.ErrUnsupported)
		}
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
	a, err := through(ctx, v.Spoiled, VerbValue, r, func(ctx context.Context) (response, error) {
		under, ok := quorum.As[quorum.ValueStore](v.wrapped())
		if !ok {
			return response{}, quorum.Undelivered(quorum.ErrUnsupported)
		}
		now, complete, err := under.SwapValue(ctx, r, old, put)
		return response{now, complete}, err
	})
	return a.now, a.complete, err
}

func (v *valueStore) ListValues(ctx context.Context, r quorum.Request, from string) (quorum.Page, error) {
	return through(ctx, v.Spoiled, VerbValue, r, func(ctx context.Context) (quorum.Page, error) {
		under, ok := quorum.As[quorum.ValueStore](v.wrapped())
		if !ok {
			return quorum.Page{}, quorum.Undelivered(quorum.ErrUnsupported)
		}
		return under.ListValues(ctx, r, from)
	})
}

func (v *valueStore) CompleteValues(ctx context.Context, r quorum.Request, base int64) error {
	_, err := through(ctx, v.Spoiled, VerbValue, r, func(ctx context.Context) (struct{}, error) {
		under, ok := quorum.As[quorum.ValueStore](v.wrapped())
		if !ok {
			return struct{}{}, quorum.Undelivered(quorum.ErrUnsupported)
		}
		return struct{}{}, under.CompleteValues(ctx, r, base)
	})
	return err
}
