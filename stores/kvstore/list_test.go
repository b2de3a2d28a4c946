package kvstore_test

import (
	"fmt"
	"testing"
)

func TestHighestCounterReadsEveryPage(t *testing.T) {
	s := newScene(t)
	const keys = 250 // three pages
	for i := range keys {
		s.use(s.other, fmt.Sprint("key", i))
	}
	var token int64
	for i := 0; i < keys; i += 25 { // the order of the stored keys is unspecified
		r := request(fmt.Sprint("key", i))
		r.Floor = token + 1000
		g, err := s.other.Acquire(t.Context(), r)
		s.check(err)
		token = g.Token
		if highest, err := s.other.HighestCounter(t.Context(), request("")); err != nil || highest < token {
			t.Fatalf("HighestCounter = %d, %v after token %d", highest, err, token)
		}
		token++
	}
}
