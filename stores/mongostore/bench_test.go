//go:build unix

package mongostore_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/quorumlock/quorum/internal/test/acceptance"
	"github.com/quorumlock/quorum/internal/test/testserver"
	"github.com/quorumlock/quorum/stores/mongostore"
)

// cycle acquires and releases a lock.
type cycle func(ctx context.Context, key string) error

// minimalLock takes one durable write each to acquire and to release. It has no fencing tokens,
// queue or data-loss detection, and trusts the client's clock.
func minimalLock(c *mongo.Collection) cycle {
	return func(ctx context.Context, key string) error {
		owner, now := rand.Text(), time.Now()
		for _, step := range [][2]bson.M{
			{{"_id": key, "until": bson.M{"$lt": now}}, {"owner": owner, "until": now.Add(time.Minute)}},
			{{"_id": key, "owner": owner}, {"until": time.Unix(0, 0)}},
		} {
			result, err := c.UpdateOne(ctx, step[0], bson.M{"$set": step[1]})
			if err != nil || result.ModifiedCount != 1 {
				return fmt.Errorf("lock %s: %v, %v", key, result, err)
			}
		}
		return nil
	}
}

// BenchmarkLock compares the store with a minimal lock on the same connections. Each client cycles
// through its own keys. The two locks alternate, so that a change of load affects both.
func BenchmarkLock(b *testing.B) {
	for _, members := range []int{1, 3} {
		b.Run(fmt.Sprint("members=", members), func(b *testing.B) {
			var dsn string
			if members == 1 {
				dsn = testserver.NewMongoDB(b).DSN() + "?replicaSet=quorum"
			} else {
				dsn = testserver.NewMongoDBReplicaSet(b, time.Hour).DSN()
			}
			for _, clients := range []int{1, 16} {
				b.Run(fmt.Sprint("clients=", clients), func(b *testing.B) { benchmarkLock(b, dsn+"&w=majority&journal=true", clients) })
			}
		})
	}
}

func BenchmarkBurst(b *testing.B) {
	proxy := testserver.NewProxy(b, testserver.NewMongoDB(b).Addr())
	dsn := "mongodb://" + proxy.Addr + "/locks?directConnection=true"
	acceptance.BenchmarkBurst(b, mongostore.Opener(), dsn, proxy.Delay, func() int { return proxy.Traffic().Connections })
}

func benchmarkLock(b *testing.B, dsn string, clients int) {
	keys := max(8, 64/clients)
	admin := connect(b, dsn)
	ours, theirs := unused(b, admin), unused(b, admin)
	var store, minimal []cycle
	for client := range clients {
		db := connect(b, dsn)
		l := initialized(b, storeIn(b, "a", db.Collection(ours.Name())))
		store = append(store, func(ctx context.Context, key string) error {
			lease, err := l.TryAcquire(ctx, key)
			if err != nil {
				return err
			}
			return lease.Release(ctx)
		})
		minimal = append(minimal, minimalLock(db.Collection(theirs.Name())))
		var free []bson.M
		for key := range keys {
			free = append(free, bson.M{"_id": fmt.Sprint(client, "/", key), "until": time.Unix(0, 0)})
		}
		_, err := theirs.InsertMany(b.Context(), free)
		check(b, err)
	}
	round := func(cycles []cycle) float64 {
		var all sync.WaitGroup
		errs, began := make([]error, clients), time.Now()
		for client, one := range cycles {
			all.Go(func() { // exits after the last key
				for key := 0; key < keys && errs[client] == nil; key++ {
					errs[client] = one(b.Context(), fmt.Sprint(client, "/", key))
				}
			})
		}
		all.Wait()
		check(b, errors.Join(errs...))
		return time.Since(began).Seconds()
	}
	round(store)
	round(minimal)
	var storeTime, minimalTime float64
	for b.Loop() {
		storeTime += round(store)
		minimalTime += round(minimal)
	}
	locks := float64(b.N * clients * keys)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(locks/storeTime, "locks/s")
	b.ReportMetric(locks/minimalTime, "minimal-locks/s")
	b.ReportMetric(minimalTime/storeTime, "ratio")
}
