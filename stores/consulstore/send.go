package consulstore

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/hashicorp/consul/api"
)

// compactOp is the JSON form of an [api.TxnOp] without its empty fields. Consul's client sends
// all fields, and decoding them costs the agent about as much as applying the operation.
type compactOp struct {
	KV struct {
		Verb    api.KVOp
		Key     string
		Value   []byte `json:",omitempty"`
		Flags   uint64 `json:",omitempty"`
		Index   uint64 `json:",omitempty"`
		Session string `json:",omitempty"`
	}
}

// send executes one Consul transaction. If the server rolls it back, send returns false and a
// response that lists the failed operations.
func (s *Store) send(ctx context.Context, kind txnKind, ops api.TxnOps) (applied bool, response *api.TxnResponse, err error) {
	if kind == readTxn { // a raw request cannot ask for a consistent read
		applied, response, _, err = s.client.Txn().Txn(ops, s.query(ctx))
		return applied, response, err
	}
	compact := make([]compactOp, len(ops))
	for i, op := range ops {
		from, to := op.KV, &compact[i].KV
		to.Verb, to.Key, to.Value, to.Flags, to.Index, to.Session = from.Verb, from.Key, from.Value, from.Flags, from.Index, from.Session
	}
	response = new(api.TxnResponse)
	_, err = s.client.Raw().Write("/v1/txn", compact, response, s.writeOptions(ctx))
	if status := (api.StatusError{}); errors.As(err, &status) && status.Code == http.StatusConflict {
		return false, response, json.Unmarshal([]byte(status.Body), response)
	}
	return err == nil, response, err
}
