package memkv_test

import (
	"context"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/stores/kvstore"
	"github.com/quorumlock/quorum/stores/kvstore/kvtest"
	"github.com/quorumlock/quorum/storetest"
)

func Opener() quorum.Opener {
	return quorum.Opener{
		Schemes: []string{"memkv"},
		Open: func(_ context.Context, dsn *url.URL) (quorum.Store, error) {
			if err := kvstore.CheckParameters(dsn); err != nil {
				return nil, err
			}
			store, err := kvstore.New(dsn.Query().Get("name"), memkv.New(time.Now), kvstore.Config{Kind: "memkv"})
			if err != nil {
				return nil, err
			}
			return store, nil
		},
	}
}

func TestDriver(t *testing.T) {
	kvtest.Run(t, kvtest.Factory{
		New:  func(*testing.T) kvstore.Driver { return memkv.New(time.Now) },
		Wipe: func(_ *testing.T, d kvstore.Driver) { d.(*memkv.Driver).Wipe() },
	})
}

func TestStore(t *testing.T) {
	start, manual := time.Now(), &clock.Manual{}
	now := func() time.Time { return start.Add(time.Duration(manual.Now())) }
	storetest.Run(t, storetest.Factory{
		Advance: manual.Advance, // omit for a real server
		New: func(t *testing.T) quorum.Store {
			store, err := kvstore.New("a", memkv.New(now), kvstore.Config{Clock: manual})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = store.Close() })
			return store
		},
	})
}

func TestOpenedStoresGrantLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stores, err := quorum.Open(t.Context(), []string{"memkv://a", "memkv://b", "memkv://c"}, Opener())
		if err != nil {
			t.Fatal(err)
		}
		locks := storetest.NewLocker(t, stores, quorum.WithClock(clock.Go()))
		if _, err := locks.TryAcquire(t.Context(), "report"); err != nil {
			t.Error(err)
		}
	})
}

func TestGuideShowsThisCode(t *testing.T) {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	guide, tests := read("../../../stores/kvstore/doc.go"), read("memkv_test.go")
	blocks := regexp.MustCompile(`(?m)(^//\t.*\n)+`).FindAllString(guide, -1)
	if len(blocks) == 0 {
		t.Error("stores/kvstore/doc.go has no code")
	}
	for _, block := range blocks {
		if code := strings.ReplaceAll(block, "//\t", ""); !strings.Contains(tests, code) {
			t.Errorf("stores/kvstore/doc.go has code that is not tested here:\n%s", code)
		}
	}
}
