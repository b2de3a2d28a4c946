package etcdstore

import (
	"context"
	"fmt"
	"reflect"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

// The etcd client puts all watches with the same gRPC metadata on one stream, and keeps using that stream after the
// store has replaced its connections. A watch that starts after a gateway has dropped the old connection would join
// the dead stream. The store therefore selects streams through their metadata, and closes those that it no longer
// uses.

// streamID identifies the watches that share a stream. After a reconnection, new watches must not
// join the stream on the dead connection, nor a retry the stream that rejected it. A stream also keeps
// the auth token with which it was opened, so watches that start after a login need a new one.
type streamID struct {
	connected int64  // the value of Store.reconnected
	retries   int    // see streamRejected
	nextLogin *login // identifies the auth token; nil for a client that was passed to [New]
}

// context selects the stream, because the etcd client groups watches by their metadata.
func (id streamID) context(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(clientv3.WithRequireLeader(ctx), "quorum-stream", fmt.Sprint(id.connected, id.retries))
}

// watchStreams closes each stream when its last watch has ended. The etcd client does not do so if a
// watch ends before the server has confirmed it. Each reconnection could then leave a stream behind,
// together with the connection that it uses.
type watchStreams struct {
	mu   sync.Mutex
	open map[streamID]*watchStream
}

type watchStream struct {
	clientv3.Watcher
	users int
}

// join returns the Watcher for a stream. The caller must call leave once.
//
// A Watcher that the application has wrapped, for example in a namespace, cannot be recreated. It is
// therefore used as it is, and its streams are left to the client.
func (w *watchStreams) join(client *clientv3.Client, id streamID) (_ clientv3.Watcher, leave func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	stream := w.open[id]
	if stream == nil {
		stream = &watchStream{Watcher: clientv3.NewWatcher(client)} // it connects on first use
		if reflect.TypeOf(stream.Watcher) != reflect.TypeOf(client.Watcher) {
			return client.Watcher, func() {}
		}
		w.open[id] = stream
	}
	stream.users++
	return stream.Watcher, func() {
		w.mu.Lock()
		stream.users--
		last := stream.users == 0
		if last {
			delete(w.open, id)
		}
		w.mu.Unlock()
		if last {
			stream.close()
		}
	}
}

// closeLimit bounds the wait for a stream to close. The etcd client deadlocks if it closes a stream
// at the moment when the server rejects one of its watches.
const closeLimit = time.Second

func (s *watchStream) close() {
	closed := make(chan struct{})
	go func() { // ends with the stream's goroutines, which that deadlock leaks
		defer close(closed)
		_ = s.Close() // its watches have reported any error
	}()
	select {
	case <-closed:
	case <-time.After(closeLimit):
	}
}
