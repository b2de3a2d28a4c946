package testbed

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
)

func SaveValue(t *testing.T, l *quorum.Locker, key, text string) {
	t.Helper()
	if err := l.Do(t.Context(), key, func(ctx context.Context, lease *quorum.Lease) error { return lease.SetValue(ctx, text) }); err != nil {
		t.Fatal(err)
	}
}

// Entry returns the stored form of a key's lock value in one store.
func (b *Bed) Entry(store int, key string) string {
	b.T.Helper()
	stored, _, err := b.Memory[store].SwapValue(b.T.Context(), b.Request(key), "", "")
	if err != nil {
		b.T.Fatal(err)
	}
	return stored
}

// StoreExpiring stores a value as release 959f074e does.
func (b *Bed) StoreExpiring(key, text string, retention time.Duration, stores ...int) {
	b.T.Helper()
	r := b.Request(key)
	r.Keep = retention
	for _, i := range stores {
		if _, _, err := b.Memory[i].SwapValue(b.T.Context(), r, "", fmt.Sprintf("1 1 1 %d %s", time.Now().Add(retention).Unix(), text)); err != nil {
			b.T.Fatal(err)
		}
	}
}

// RunsTick reports whether Once runs a tick of "job".
func RunsTick(t *testing.T, l *quorum.Locker, tick string, options ...quorum.Option) (ran bool) {
	t.Helper()
	if err := l.Once(t.Context(), "job", tick, func(context.Context, *quorum.Lease) error { ran = true; return nil }, options...); err != nil {
		t.Fatal(err)
	}
	return ran
}

func CommitHash(i int) string { return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, i))) }

// CommitsInHistory is how many results of CommitHash fill a history.
const CommitsInHistory = 63

// RunJobs calls Once for the same tick of n jobs and returns how many of them ran.
func RunJobs(t *testing.T, l *quorum.Locker, n int) (ran int) {
	t.Helper()
	for i := range n {
		err := l.Once(t.Context(), fmt.Sprint("job-", i), "tick", func(context.Context, *quorum.Lease) error {
			ran++
			return nil
		}, quorum.Wait(0))
		if err != nil {
			t.Fatal(err)
		}
	}
	return ran
}

// ShortLived calls f with a Locker that is closed immediately afterwards, like that of a CLI process.
func (b *Bed) ShortLived(f func(*quorum.Locker)) {
	l := b.Locker()
	f(l)
	_ = l.Close(b.T.Context())
}

func (b *Bed) RunJobs(n int) (ran int) {
	b.T.Helper()
	b.ShortLived(func(l *quorum.Locker) { ran = RunJobs(b.T, l, n) })
	return ran
}

func (b *Bed) Status() (status *quorum.Status) {
	b.ShortLived(func(l *quorum.Locker) {
		var err error
		if status, err = l.Inspect(b.T.Context(), "health"); err != nil {
			b.T.Fatal(err)
		}
	})
	return status
}

// AwaitSpare polls like the documented restart loop.
func (b *Bed) AwaitSpare() {
	b.T.Helper()
	for range 30 {
		if b.Status().Spare > 0 {
			return
		}
		time.Sleep(10 * time.Second)
	}
	b.T.Fatalf("the stores did not recover: %+v", b.Status())
}

func (b *Bed) ValuesComplete(i int) bool {
	_, complete, err := b.Memory[i].SwapValue(b.T.Context(), b.Request("any"), "", "")
	return complete && err == nil
}

func (b *Bed) LossReported() bool {
	for _, e := range b.EventsOf(quorum.EventAdvice) {
		if strings.Contains(e.Err.Error(), "may run again") {
			return true
		}
	}
	return false
}
