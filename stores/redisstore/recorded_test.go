package redisstore_test

import (
	"strings"
	"testing"

	"github.com/quorumlock/quorum/internal/test/recorded"
)

func TestRecordedDataOpens(t *testing.T) {
	recorded.Each(t, "redis*", func(t *testing.T, r recorded.Recording) {
		node, clock := stoppedRedis(t)
		clock.Move(r.Time(), 0)
		c := client(t, node.Addr)
		sameRun := strings.NewReplacer(r.Notes["run"], runID(t, c)) // another run ID counts as data loss
		for _, item := range r.Items {
			var command []any
			for _, field := range item {
				command = append(command, sameRun.Replace(field))
			}
			if err := c.Do(t.Context(), command...).Err(); err != nil {
				t.Fatal(err)
			}
		}
		r.Check(t, store(t, c))
	})
}
