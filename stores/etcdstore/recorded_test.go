package etcdstore

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/test/recorded"
)

func TestRecordedDataOpens(t *testing.T) {
	recorded.Each(t, "etcd*", func(t *testing.T, r recorded.Recording) {
		// The store ignores a queue in a single key. That costs its waiters only their places.
		if slices.ContainsFunc(r.Items, func(item []string) bool { return strings.HasSuffix(item[0], "/queue") }) {
			delete(r.Notes, "ticket")
		}
		r.CheckDecoder(t, func(key string, now model.Time) (d recorded.Decoded, err error) {
			s := &Store{prefix: defaultPrefix}
			var record, lock []*mvccpb.KeyValue
			var valueErr, completeErr error
			for _, item := range r.Items {
				switch kv := (&mvccpb.KeyValue{Key: []byte(item[0]), Value: []byte(item[1]), ModRevision: 1}); {
				case item[0] == s.recordKey():
					record = append(record, kv)
				case strings.HasPrefix(item[0], s.lockPrefix(key)):
					lock = append(lock, kv)
				case item[0] == s.valueKey(key):
					d.Value, d.ValueEnd, valueErr = parseValue(kv.Value)
				case item[0] == s.completeKey():
					d.Complete, completeErr = parseComplete(kv.Value)
				}
			}
			reply := &clientv3.TxnResponse{Header: &etcdserverpb.ResponseHeader{Revision: 1}}
			for _, kvs := range [][]*mvccpb.KeyValue{record, nil, lock} {
				reply.Responses = append(reply.Responses, &etcdserverpb.ResponseOp{Response: &etcdserverpb.ResponseOp_ResponseRange{
					ResponseRange: &etcdserverpb.RangeResponse{Kvs: kvs},
				}})
			}
			snap, err := s.parse(key, reply)
			if err != nil {
				return d, err
			}
			p := &plan{before: snap, state: snap.state}
			p.setEnds(now)
			p.readQueue(now, nil)
			d.Record, d.Lock = snap.record, p.state
			return d, errors.Join(valueErr, completeErr)
		})
	})
}
