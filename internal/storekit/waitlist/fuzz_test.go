package waitlist

import (
	"testing"
	"time"
)

// FuzzParse checks that a queue either round-trips or is rejected.
func FuzzParse(f *testing.F) {
	f.Add(List{waiter(1, Notified+"7", ""), waiter(2, "7", "ABC"), waiter(3, None, "")}.String())
	f.Add("1\n")
	f.Add("2\nx")
	f.Add("1\n00000000000000000000000000000000 0 0 0 0 2001700000000000000 0 -") // more than a Duration holds
	f.Fuzz(func(t *testing.T, text string) {
		all, err := Parse(text)
		if err != nil {
			return
		}
		again, err := Parse(all.String())
		if err != nil || len(again) != len(all) {
			t.Fatalf("%q parses as %v, but as %v after a round trip (error %v)", text, all, again, err)
		}
		for _, e := range all.Entries(0, map[string]time.Duration{}) {
			if e.Until < 0 {
				t.Errorf("%q has an entry with a negative lifetime", text)
			}
		}
	})
}
