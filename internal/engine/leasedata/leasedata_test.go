package leasedata

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// FuzzHandover checks that only the output of Encode decodes as a lease.
func FuzzHandover(f *testing.F) {
	h := Lease{Version: 1, Key: "k", Owner: strings.Repeat("0a", 16), Attempt: 1, Token: 7, TTL: 1e9, Set: 5}
	f.Add([]byte(`{"Version":1,"Key":"k","Owner":"` + h.Owner + `","Attempt":1,"Token":7,"Mode":0,"TTL":1000000000,"Set":5}`))
	f.Add([]byte(`{"Version":2}`))
	f.Add([]byte(`[]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		h, err := Decode(text)
		if err == nil && (h.Token < 1 || h.ID() == core.ID{} && strings.Trim(h.Owner, "0") != "") {
			t.Errorf("%s was accepted as a lease", text)
		}
	})
}

func TestAlteredLeaseIsRejected(t *testing.T) {
	data, err := Encode(Lease{Key: "k", Owner: strings.Repeat("0a", 16), Attempt: 1, Token: 7, TTL: time.Second, Set: 5})
	if err != nil {
		t.Fatal(err)
	}
	if h, err := Decode(data); err != nil || h.Key != "k" || h.Token != 7 || h.ID()[15] != 0x0a {
		t.Errorf("Decode(%s) = %+v, %v", data, h, err)
	}
	if _, err := Decode(bytes.Replace(data, []byte(`"Token":7`), []byte(`"Token":8`), 1)); err == nil {
		t.Error("Decode accepted an altered token")
	}
}

func TestLastWriteIsCheckedButOptional(t *testing.T) {
	data, err := Encode(Lease{Key: "k", Owner: strings.Repeat("0a", 16), Attempt: 1, Token: 7, TTL: time.Second, Set: 5, LastWrite: 3})
	if err != nil {
		t.Fatal(err)
	}
	if h, err := Decode(data); err != nil || h.LastWrite != 3 {
		t.Errorf("Decode(%s) = %+v, %v", data, h, err)
	}
	if _, err := Decode(bytes.Replace(data, []byte(`"LastWrite":3`), []byte(`"LastWrite":2`), 1)); err == nil {
		t.Error("Decode accepted an altered LastWrite")
	}
	known, _, _ := strings.Cut(string(data), `,"LastWrite"`)
	if _, err := Decode([]byte(known + "}")); err != nil {
		t.Errorf("Decode without LastWrite: %v", err)
	}
}

func TestVotesAreCheckedSeparately(t *testing.T) {
	votes := []Vote{{Store: "c", Token: 9, Unproven: true}}
	data, err := Encode(Lease{Key: "k", Owner: strings.Repeat("0a", 16), Attempt: 1, Token: 7, TTL: time.Second, Set: 5, LastWrite: 3, Votes: votes})
	if err != nil {
		t.Fatal(err)
	}
	if h, err := Decode(data); err != nil || !slices.Equal(h.Votes, votes) {
		t.Errorf("Decode(%s) = %+v, %v", data, h, err)
	}
	for from, to := range map[string]string{`"Token":9`: `"Token":99`, `"c"`: `"b"`, `true`: `false`, `"VotesSum"`: `"Other"`} {
		if _, err := Decode(bytes.Replace(data, []byte(from), []byte(to), 1)); err == nil {
			t.Errorf("Decode accepted %s instead of %s", to, from)
		}
	}
	withoutVotes, _, _ := strings.Cut(string(data), `,"Votes"`)
	if _, err := Decode([]byte(withoutVotes + "}")); err != nil {
		t.Errorf("a reader that ignores the votes: %v", err)
	}
}

func TestTransferLockIsCheckedSeparately(t *testing.T) {
	h := Lease{Key: "k", Owner: strings.Repeat("0a", 16), Attempt: 1, Token: 7, TTL: time.Second, Set: 5, LastWrite: 3}
	h.Transfer = &Lease{Key: "transfer", Owner: strings.Repeat("0b", 16), Attempt: 1, Token: 9, TTL: time.Second, Set: 5}
	data, err := Encode(h)
	if err != nil {
		t.Fatal(err)
	}
	if h, err := Decode(data); err != nil || h.Transfer.Token != 9 {
		t.Errorf("Decode(%s) = %+v, %v", data, h, err)
	}
	if _, err := Decode(bytes.Replace(data, []byte(`"Token":9`), []byte(`"Token":8`), 1)); err == nil {
		t.Error("Decode accepted an altered transfer lock")
	}
	withoutTransfer, _, _ := strings.Cut(string(data), `,"Transfer"`)
	if _, err := Decode([]byte(withoutTransfer + "}")); err != nil {
		t.Errorf("a reader that ignores the transfer lock: %v", err)
	}
}

func TestSummaryNeedsOnlyAValidOwner(t *testing.T) {
	owner := strings.Repeat("00", 15) + "0a"
	data := `{"Version":1,"Key":"k","Owner":"` + owner + `","Attempt":2,"Token":7,"TTL":1000000000,"Set":18446744073709551615}`
	want := Summary{Key: "k", Owner: core.ID{15: 0x0a}, Attempt: 2, TTL: time.Second}
	for _, c := range []struct {
		name, from, to string
		ok             bool
	}{
		{"unchanged", "", "", true},
		{"later version", `"Version":1`, `"Version":2,"Sum":1,"Added":true`, true},
		{"short owner", owner, owner[2:], false},
		{"long owner", owner, owner + "00", false},
		{"owner is not hexadecimal", "0a", "0z", false},
		{"truncated", "}", "", false},
	} {
		got, ok := Summarize([]byte(strings.Replace(data, c.from, c.to, 1)))
		if ok != c.ok || (ok && got != want) {
			t.Errorf("%s: Summarize = %+v, %v", c.name, got, ok)
		}
	}
}

func TestLeaseWithARaisedTokenHasAChecksum(t *testing.T) {
	h := Lease{Key: "k", Owner: strings.Repeat("0a", 16), Attempt: 1, Token: 9, Mode: core.Shared, TTL: time.Second, Set: 5}
	want, err := Encode(h)
	if err != nil {
		t.Fatal(err)
	}
	h.Token = 7
	h.Given = 6
	h.LastWrite = 3
	data, err := Encode(h)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := WithToken(data, 9); err != nil || !bytes.Equal(got, want) {
		t.Errorf("WithToken = %s, %v; want %s", got, err, want)
	}
	altered := bytes.Replace(data, []byte(`"Key":"k"`), []byte(`"Key":"x"`), 1)
	if _, err := WithToken(altered, 9); err == nil {
		t.Error("WithToken gave an altered lease a valid checksum")
	}
}
