package main

import (
	"context"
	"crypto/sha1"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/stores/filestore"
)

// These interfaces are optional, because not every release has lock values and jobs.
type (
	valueLease interface {
		SetValue(context.Context, string) error
	}
	jobLocker interface {
		Once(context.Context, string, string, func(context.Context, *quorum.Lease) error, ...quorum.Option) error
		Ticks(context.Context, string) ([]string, error)
	}
)

// What a Locker stores is the same in every kind of store, so it is recorded only in the file store.
func record(dsn string) {
	dir := strings.TrimPrefix(dsn, "file:")
	for i, scenario := range []func(dir string){recordLeases, recordChange} {
		clear(notes)
		scenario(fmt.Sprint(dir, i))
	}
}

func newLocker(s quorum.Store, ttl time.Duration) *quorum.Locker {
	return must(quorum.New(s, quorum.MaxTTL(ttl), quorum.TTL(ttl), quorum.CallLimit(ttl/4), quorum.Label("recorder")))
}

// acquireReport takes the lock "report" and sets its value.
func acquireReport(locks *quorum.Locker) *quorum.Lease {
	lease := must(locks.Acquire(ctx, "report", quorum.Wait(time.Minute)))
	notes["token"] = lease.Token()
	if l, ok := any(lease).(valueLease); ok {
		check(l.SetValue(ctx, value))
		notes["value"] = value
	}
	return lease
}

// recordLeases saves a marshaled lease, a full semaphore, and two jobs that have evicted their first ticks.
func recordLeases(dir string) {
	locks := newLocker(must(filestore.New("a", dir)), maxTTL)
	if jobs, ok := any(locks).(jobLocker); ok {
		for day := range 380 {
			tick := time.Date(2020, 1, 1+day, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
			check(jobs.Once(ctx, "job", tick, func(context.Context, *quorum.Lease) error { return nil }))
		}
		notes["ticks"] = strings.Join(slices.Sorted(slices.Values(must(jobs.Ticks(ctx, "job")))), " ")
		for i := range 130 { // names without an order get receipts
			tick := fmt.Sprintf("%x", sha1.Sum([]byte{byte(i)}))
			check(jobs.Once(ctx, "deploy", tick, func(context.Context, *quorum.Lease) error { return nil }))
			if i == 0 {
				notes["receipt"] = tick
			}
		}
	}
	slots := must(locks.Slots("pool", 2))
	must(slots.Acquire(ctx))
	must(slots.Acquire(ctx))
	notes["lease"] = string(must(acquireReport(locks).Marshal()))
	notes["transfer"] = true // the lease can be resumed only once
	save("-leases", directoryItems(dir))
}

// recordChange saves the store after each update during a change of MaxTTL from 4 s to 8 s.
func recordChange(dir string) {
	s := &savingStore{Store: must(filestore.New("a", dir)), dir: dir}
	from, to := newLocker(s, 4*time.Second), newLocker(s, 8*time.Second)
	check(acquireReport(from).Release(ctx))
	must(quorum.Change(ctx, from, to, quorum.ChangeDone))
}

type savingStore struct {
	*filestore.Store
	dir     string
	updates int
}

func (s *savingStore) Serve(ctx context.Context, r quorum.Request, from, to []quorum.Fingerprint) error {
	check(s.Store.Serve(ctx, r, from, to))
	if !slices.Equal(from, to) {
		s.updates++
		save(fmt.Sprint("-change-", s.updates), directoryItems(s.dir))
	}
	return nil
}
