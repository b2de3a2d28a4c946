package consulstore

import (
	"context"
	"crypto/rand"

	"github.com/hashicorp/consul/api"
)

// Two members of a quorum must not be the same cluster, or one failure would remove two votes. Addresses do not
// reveal that: for example, consul-a:8500 and consul-b:8500 may be two agents of one cluster. Each cluster therefore
// stores a random ID, which clients compare.

// identityKey holds a random ID for the cluster, because Consul has none that every ACL token can
// read. The key is outside all prefixes, so that two members on one cluster are detected even if
// their prefixes differ.
const identityKey = "quorum-server"

// server returns the cluster's ID, which the first client creates. If the ACL token may not use
// the key, the ID is empty and [Store.Advice] reports it. An unrecognized token is an error, so
// that the lookup is retried: the server may have just started.
func (s *Store) server(ctx context.Context) (string, error) {
	var id string
	err := repeatInterrupted(ctx, func() error {
		return s.doIn(ctx, s.txnSlots, func() (err error) {
			id, err = s.readIdentity(ctx)
			return err
		})
	})
	if lacksPermission(err) {
		s.identityDenied.Store(true)
		return "", nil
	}
	return id, err
}

func (s *Store) readIdentity(ctx context.Context) (string, error) {
	for {
		pair, _, err := s.client.KV().Get(identityKey, s.query(ctx))
		if err != nil {
			return "", err
		}
		if pair != nil {
			return "consul/" + string(pair.Value), nil
		}
		// If another client writes the key first, its value wins.
		first := &api.KVPair{Key: identityKey, Value: []byte(rand.Text())}
		if _, _, err := s.client.KV().CAS(first, s.writeOptions(ctx)); err != nil {
			return "", err
		}
	}
}
