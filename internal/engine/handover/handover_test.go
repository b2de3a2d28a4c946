package handover

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/core"
)

// FuzzHandover checks that only the output of Encode decodes as a lease.
func FuzzHandover(f *testing.F) {
	h := Lease{Version: 1, Key: "k", Owner: strings.Repeat("0a", 16), Attempt: 1, Token: 7, TTL: 1e9, Set: 5}
	f.Add([]byte(`{"Version":1,"Key":"k","Owner":"` + h.Owner + `","Attempt":1,"Token":7,"Mode":0,"TTL":1000000000,"Set":5}`))
	f.Add([]byte(`{"Version":2}`))
	f.Add([]byte(`[]`))
	f.Fuzz(func(t *testing.T, text []byte) {
		h, owner, err := Decode(text)
		if err == nil && (h.Token < 1 || owner == core.ID{} && strings.Trim(h.Owner, "0") != "") {
			t.Errorf("%s was accepted as a lease", text)
		}
	})
}

func TestAlteredLeaseIsRejected(t *testing.T) {
	data, err := Encode(Lease{Key: "k", Owner: strings.Repeat("0a", 16), Attempt: 1, Token: 7, TTL: time.Second, Set: 5})
	if err != nil {
		t.Fatal(err)
	}
	if h, id, err := Decode(data); err != nil || h.Key != "k" || h.Token != 7 || id[15] != 0x0a {
		t.Errorf("Decode(%s) = %+v, %v", data, h, err)
	}
	if _, _, err := Decode(bytes.Replace(data, []byte(`"Token":7`), []byte(`"Token":8`), 1)); err == nil {
		t.Error("Decode accepted an altered token")
	}
}

func TestLastWriteIsCheckedButOptionalForEarlierReleases(t *testing.T) {
	data, err := Encode(Lease{Key: "k", Owner: strings.Repeat("0a", 16), Attempt: 1, Token: 7, TTL: time.Second, Set: 5, LastWrite: 3})
	if err != nil {
		t.Fatal(err)
	}
	if h, _, err := Decode(data); err != nil || h.LastWrite != 3 {
		t.Errorf("Decode(%s) = %+v, %v", data, h, err)
	}
	if _, _, err := Decode(bytes.Replace(data, []byte(`"LastWrite":3`), []byte(`"LastWrite":2`), 1)); err == nil {
		t.Error("Decode accepted an altered LastWrite")
	}
	known, _, _ := strings.Cut(string(data), `,"LastWrite"`)
	if _, _, err := Decode([]byte(known + "}")); err != nil {
		t.Errorf("the fields that earlier releases know: %v", err)
	}
}
