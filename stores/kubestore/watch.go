package kubestore

import (
	"context"
	"errors"
	"strconv"
	"time"

	coordination "k8s.io/api/coordination/v1"
	kerrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/watch"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/storekit/httpconn"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

// A waiter that only polls learns of a release late, so it watches the lock's Lease. A watch on a dead connection
// looks like a lock that nobody releases, however. For example, after a gateway has dropped the connection, no event
// and no error arrives. The store therefore probes a server that has been silent for a while, and restarts its
// watches on a new connection if that fails.

const (
	watchLimit    = 5 * time.Minute  // of one watch request, after which the next starts
	shortestWatch = time.Second      // a watch that ends sooner has failed
	quietLimit    = 10 * time.Second // how long a connection may be silent before it is probed
	probeTimeout  = 2 * time.Second  // the timeout of a probe
)

// errAbandoned ends a watch request whose connection has been replaced.
var errAbandoned = errors.New("the connection was replaced")

// Watch implements [quorum.Watcher] by watching the key's Lease. It reports votes that a write
// removes: a release, a takeover, or any write after an expiry. The expiry itself is not reported;
// a rejected waiter knows the vote's remaining time and retries then.
func (s *Store) Watch(ctx context.Context, r quorum.Request, notify func(quorum.Wake)) error {
	w := watcher{Store: s, selector: "metadata.name=" + leaseName(s.prefix, r.Key), notify: notify}
	for {
		began := s.clock.Now()
		err := w.watchOnce(ctx)
		if kerrors.IsResourceExpired(err) || kerrors.IsGone(err) {
			err = nil // the server has compacted the history since the list, so start over
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errAbandoned):
			continue
		case err == nil && s.clock.Now().Sub(began) < shortestWatch:
			err = errors.New("the API server closed the watch immediately")
		}
		if err != nil {
			return s.remote.Wrap(request.Watch, r.Key, err)
		}
	}
}

type watcher struct {
	*Store
	selector string
	notify   func(quorum.Wake)
	started  bool
	owners   map[string]bool // of the votes that were read last
}

// watchOnce lists the Lease and watches it from that version until the server ends the watch.
func (w *watcher) watchOnce(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, quietLimit)
	defer cancel()
	list, err := w.list(limited, "fieldSelector", w.selector, "")
	if err != nil {
		return err
	}
	abandoned := w.connections.Abandoned()
	query := w.once(w.client.Get()).Param("fieldSelector", w.selector).Param("watch", "true").
		Param("resourceVersion", list.ResourceVersion).
		Param("timeoutSeconds", strconv.Itoa(int(watchLimit/time.Second)))
	var stream watch.Interface
	err = w.throttle.Do(limited, func() (err error) {
		stream, err = query.Watch(ctx)
		return err
	})
	if err != nil {
		return err
	}
	defer stream.Stop()
	var lease *coordination.Lease
	if len(list.Items) > 0 {
		lease = &list.Items[0]
	}
	w.compare(lease)
	if !w.started {
		w.started = true
		w.notify(quorum.Wake{Kind: quorum.WakeStarted})
	}
	quiet := time.NewTicker(quietLimit)
	defer quiet.Stop()
	for {
		var event watch.Event
		var more bool
		select {
		case event, more = <-stream.ResultChan():
			if !more {
				return nil
			}
		case <-abandoned:
			return errAbandoned
		case <-quiet.C:
			w.probe(ctx)
			continue
		}
		lease, ok := event.Object.(*coordination.Lease)
		switch {
		case event.Type == watch.Error:
			return kerrors.FromObject(event.Object)
		case !ok:
			continue
		case event.Type == watch.Deleted:
			lease = nil
		}
		w.compare(lease)
	}
}

// probe sends a request if the server has been silent for a while. After a failure, the
// second attempt replaces the connection, which restarts its watches. client-go would take 45 seconds
// to notice a silently dropped connection. One probe serves all watches.
func (w *watcher) probe(ctx context.Context) {
	if !w.probing.TryLock() {
		return
	}
	defer w.probing.Unlock()
	if w.connections.Quiet() < quietLimit/2 {
		return
	}
	for range 2 {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		err := w.throttle.Admit(ctx, httpconn.MaxPause)
		if err == nil {
			_, err = w.get(ctx, recordName(w.prefix))
		}
		cancel()
		if err == nil {
			return
		}
	}
}

// compare reports a change if a vote has disappeared.
func (w *watcher) compare(lease *coordination.Lease) {
	var votes []voteValue
	if lease != nil {
		_ = (&object{lease: lease}).value(votesKey, &votes) // the next request reports corrupt data
	}
	now := map[string]bool{}
	for _, v := range votes {
		now[v.Owner] = true
	}
	for owner := range w.owners {
		if !now[owner] {
			w.notify(quorum.Wake{Kind: quorum.WakeChanged})
			break
		}
	}
	w.owners = now
}
