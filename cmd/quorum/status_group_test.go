//go:build linux

package main

import (
	"context"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/storeset"
	"github.com/quorumlock/quorum/internal/storekit/calllimit"
	"github.com/quorumlock/quorum/recipes/partition"
)

func TestOperatorCanReadAPartitionGroup(t *testing.T) {
	t.Parallel()
	_, set := newRedisSet(t, 1)
	store, err := storeset.Open(calllimit.With(t.Context(), testCallLimit), strings.Fields(set))
	if err != nil {
		t.Fatal(err)
	}
	locks, err := quorum.New(store, quorum.TTL(time.Minute), quorum.CallLimit(testCallLimit))
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close(t.Context())
	hold(t, set, partition.Key("orders", "c")) // pauses the last partition
	ctx, cancel := context.WithCancel(t.Context())
	var member sync.WaitGroup
	defer member.Wait()
	defer cancel()
	member.Go(func() { // exits after cancel
		_ = partition.Run(ctx, locks, "orders", []string{"a", "b", "c"}, func(ctx context.Context, _ string, _ *quorum.Lease) error {
			<-ctx.Done()
			return nil
		}, quorum.Label("worker-1"))
	})
	const key = "orders#members"
	// The member briefly keeps its previous lease, and a key with two readers is listed without a label.
	eventually(t, time.Minute, "two owned partitions and one lease of the member", func() bool {
		status := run(t, set, "status", key).stdout.String()
		settled := strings.Contains(status, "member with 2 partitions") && !strings.Contains(status, " readers")
		return settled && strings.Contains(status, "partitions: 2 with an owner, 1 without")
	})
	expectOutput(t, set, []string{"status", key}, `^\S+ pid \d+ +2 +active$`)

	encoded := regexp.MustCompile(`[\w-]{8}\.[0-9a-f]{11}`)
	for _, args := range [][]string{{"status", key}, {"list"}} {
		if r := run(t, set, append(args, "--json")...); !encoded.MatchString(r.stdout.String()) {
			t.Errorf("quorum %s lacks the stored label:\n%s", r.arguments(), r.stdout)
		}
	}
	_, rejection := locks.TryAcquire(t.Context(), key)
	if rejection == nil || encoded.MatchString(rejection.Error()) {
		t.Errorf("TryAcquire = %v", rejection)
	}
	for _, r := range []*running{
		run(t, set, "status", key).expect(exit.Held), run(t, set, "list"), run(t, set, "top"),
		run(t, set, "run", "--wait", "3s", key, "--", "true"), run(t, set, "force", "--yes", key),
	} {
		if text := r.stdout.String() + r.stderr.String(); encoded.MatchString(text) || !strings.Contains(text, "member with ") {
			t.Errorf("quorum %s does not decode the label:\n%s", r.arguments(), text)
		}
	}
}
