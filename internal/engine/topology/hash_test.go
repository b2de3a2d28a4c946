package topology

import (
	"crypto/sha256"
	"encoding/binary"
	"hash/fnv"
	"testing"
	"time"
)

// Stores keep the fingerprint, so its input must never change.
func TestFingerprintIsStable(t *testing.T) {
	sum := sha256.Sum256([]byte("quorum set v1\nconsensus(\"c\" consensus(\"a\" \"b\"))\nmax ttl 60000000000"))
	s := majority(t, asMember(majority(t, stores("b a")...)), Member{Name: "c"})
	if got, want := s.Fingerprint(time.Minute), binary.BigEndian.Uint64(sum[:]); got != want {
		t.Errorf("fingerprint of %s = %x, want %x", s.Describe(), got, want)
	}
}

// All clients must query stores in the same order, so the hash must remain FNV-1a.
func TestQueryOrderUsesFNV(t *testing.T) {
	for _, key := range []string{"", "a", "invoice:ü"} {
		h := fnv.New64a()
		_, _ = h.Write([]byte(key + "\x00node"))
		if got := Rank(key, "node"); got != h.Sum64() {
			t.Errorf("hash of %q is %x, want %x", key, got, h.Sum64())
		}
	}
}
