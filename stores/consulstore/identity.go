package consulstore

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/quorumlock/quorum/internal/model"
	"github.com/quorumlock/quorum/internal/request"
)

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
		pair, meta, err := s.client.KV().Get(identityKey, s.query(ctx))
		if err != nil {
			return "", err
		}
		if pair != nil {
			return "consul/" + string(pair.Value), nil
		}
		// If another client writes the key first, its value wins.
		first := &api.KVPair{Key: identityKey, Value: []byte(rand.Text())}
		if meta.LastIndex <= 1 { // the KV store has never been written to
			first.Flags = firstKey
		}
		if _, _, err := s.client.KV().CAS(first, s.writeOptions(ctx)); err != nil {
			return "", err
		}
	}
}

// firstKey is set as a flag on [identityKey] if that key was the first write to the KV store. The
// transaction that creates the first record, under any prefix, removes the flag.
const firstKey = 1

// claimUnused marks a missing record as unused if none of the cluster's votes can still be held.
// That requires firstKey, which shows that there has never been a record, and servers with a long
// uptime, because an erased server would have started recently. It returns the operation that
// removes the flag.
func (c *call) claimUnused(ctx context.Context, snap *snapshot, rec *model.Record) (*api.TxnOp, error) {
	if snap.recordIndex > 0 || c.Verb == request.Release {
		return nil, nil
	}
	var pair *api.KVPair
	err := c.do(ctx, func() (err error) {
		pair, _, err = c.client.KV().Get(identityKey, c.query(ctx))
		return err
	})
	if denied(err) {
		return nil, nil
	}
	if err != nil || pair == nil || pair.Flags != firstKey {
		return nil, err
	}
	if !snap.rolledBack && c.hasUptime(ctx, max(10*time.Minute, 2*c.Request.MaxTTL)) {
		rec.Standing = model.Unused
	}
	return &api.TxnOp{KV: &api.KVTxnOp{Verb: api.KVCAS, Key: identityKey, Value: pair.Value, Index: pair.ModifyIndex}}, nil
}

// hasUptime reports whether all servers have been running for the given time. Consul does not report
// its clock, so the local one is used; callers allow for it being minutes ahead.
func (s *Store) hasUptime(ctx context.Context, long time.Duration) bool {
	health, err := s.client.Operator().AutopilotServerHealth(s.query(ctx))
	if err != nil { // the ACL token may lack the permission
		return false
	}
	for _, server := range health.Servers {
		if s.wall().Sub(server.StableSince) < long {
			return false
		}
	}
	return len(health.Servers) > 0
}
