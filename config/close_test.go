package config_test

import (
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/quorumlock/quorum"
)

// Each function returns only once both are canceled, and uses the Set while Close waits for it.
func TestCloseCancelsTheFunctionsOfAllResourcesBeforeWaiting(t *testing.T) {
	set := load(t, write(t, "quorum.yaml", "a: memory://a\nb: memory://b\n"))
	var started, canceled, all sync.WaitGroup
	started.Add(2)
	canceled.Add(2)
	for _, name := range []string{"a", "b"} {
		r := resource(t, set, name)
		all.Go(func() {
			_ = r.Do(t.Context(), "k", func(ctx context.Context, _ *quorum.Lease) error {
				started.Done()
				<-ctx.Done()
				canceled.Done()
				canceled.Wait()
				if err := set.Reload(nil); !errors.Is(err, quorum.ErrClosed) {
					t.Errorf("Reload during Close = %v, want ErrClosed", err)
				}
				return nil
			})
		})
	}
	started.Wait()
	if err := set.Close(t.Context()); err != nil {
		t.Errorf("Close: %v", err)
	}
	all.Wait()
}
