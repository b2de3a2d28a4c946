package consulstore

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/test/recorded"
)

func TestRecordedDataOpens(t *testing.T) {
	recorded.Each(t, "consul*", func(t *testing.T, r recorded.Recording) {
		r.CheckDecoder(t, func(key string, now model.Time) (_ recorded.Decoded, err error) {
			snap := &snapshot{}
			for _, item := range r.Items {
				kv := &api.KVPair{Key: item[0], Value: []byte(item[1]), Session: item[2], ModifyIndex: 1}
				name := strings.TrimPrefix(kv.Key, defaultPrefix+"/")
				switch part, ofLock := strings.CutPrefix(name, lockDir(key)); {
				case ofLock:
					err = errors.Join(err, snap.addLockKey(part, kv))
				case name == valueDir(key)+valuePart:
					err = errors.Join(err, decode(kv.Key, kv.Value, &snap.text))
				default:
					err = errors.Join(err, snap.add(name, kv))
				}
			}
			snap.mergeInbox()
			return recorded.Decoded{
				Record: snap.modelRecord(), Lock: snap.modelName("", now, time.Minute),
				Value: snap.text.Text, ValueEnd: snap.text.End, Complete: snap.complete,
			}, err
		})
	})
}
