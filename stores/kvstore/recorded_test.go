package kvstore_test

import (
	"testing"

	"github.com/quorumlock/quorum/internal/test/memkv"
	"github.com/quorumlock/quorum/internal/test/recorded"
	"github.com/quorumlock/quorum/stores/kvstore"
)

func TestRecordedDataOpens(t *testing.T) {
	recorded.Each(t, "kvstore*", func(t *testing.T, r recorded.Recording) {
		driver := memkv.New(r.Time)
		for _, item := range r.Items {
			if _, err := driver.Put(t.Context(), item[0], []byte(item[1]), ""); err != nil {
				t.Fatal(err)
			}
		}
		s, err := kvstore.New("a", driver, kvstore.Config{Clock: r.Uptime()})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		r.Check(t, s)
	})
}
