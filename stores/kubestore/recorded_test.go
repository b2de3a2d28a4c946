package kubestore

import (
	"encoding/json"
	"errors"
	"testing"

	coordination "k8s.io/api/coordination/v1"

	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/modelstore"
	"github.com/quorumlock/quorum/internal/test/recorded"
)

func TestRecordedDataOpens(t *testing.T) {
	recorded.Each(t, "kubernetes*", func(t *testing.T, r recorded.Recording) {
		leases := map[string]*object{}
		for _, item := range r.Items {
			var lease coordination.Lease
			err := json.Unmarshal([]byte(item[0]), &lease)
			if err == nil {
				leases[lease.Name], err = newObject(&lease)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		r.CheckDecoder(t, func(key string, now model.Time) (d recorded.Decoded, err error) {
			s, snap, text := &Store{clock: r.Uptime()}, &snapshot{}, lockValue{}
			if o := leases[recordName(defaultPrefix)]; o != nil {
				err = errors.Join(s.addRecord(snap, o, modelstore.Position{}), o.value(completeKey, &d.Complete))
			}
			if o := leases[leaseName(defaultPrefix, key)]; o != nil {
				err = errors.Join(err, s.addLock(snap, key, o))
			}
			if o := leases[valueName(defaultPrefix, key)]; o != nil {
				err = errors.Join(err, o.value(valueKey, &text))
			}
			d.Record, d.Lock = snap.modelRecord(), snap.modelName("", now)
			d.Value, d.ValueEnd = text.Text, text.End
			return d, err
		})
	})
}
