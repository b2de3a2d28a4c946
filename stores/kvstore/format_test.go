package kvstore

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/protocol/model"
	"github.com/quorumlock/quorum/internal/storekit/request"
)

const goldenTime = 1_798_272_060_000_000

// golden holds items in the stored format. Never change their bytes.
var golden = []struct {
	item stored
	hex  string
}{
	{&record{epoch: "e1", complete: 5, state: model.Record{
		Standing: model.Quarantined, Lost: true, Serving: 2, Serves: [2]uint64{1, math.MaxUint64}, Member: "a", Run: "run",
		End: goldenTime + 1, Base: 6, Step: 5_994_240, Moved: goldenTime,
	}}, "01520265310a03010201ffffffffffffffffff0101610372756e829cc4f59ae1b1060c80dcdb05809cc4f59ae1b106"},
	{&lock{key: "k", at: goldenTime, ends: 3, draft: true, lifted: 7, state: model.KeyState{
		Known: true, Counter: 1 << 48, Keep: goldenTime + 600e6, Last: core.PreviousExpired,
		Votes:  []model.Vote{{Owner: core.Owner{ID: core.ID{1}, Attempt: 2}, Mode: core.Shared, Token: 1<<48 - 1, Since: goldenTime - 1, Until: goldenTime + 10e6, Label: "host"}},
		Queue:  []model.Entry{{Owner: core.Owner{ID: core.ID{2}, Attempt: 3}, Mode: core.Shared, Ticket: goldenTime - 2, Until: goldenTime + 3, Claim: time.Second, Turn: goldenTime + 4}},
		Tombs:  []model.Tombstone{{ID: core.ID{3}, Attempt: 4, Until: goldenTime + 5}},
		Forced: []model.Forced{{ID: core.ID{4}, Label: "by", Until: goldenTime + 6}},
	}}, "014c016b809cc4f59ae1b10603030e808080808080800180989abc040201010000000000000000000000000000000201010180dac40904" +
		"686f737401020000000000000000000000000000000301030680a8d6b907889cc4f59ae1b1060103000000000000000000000000000000" +
		"040a01040000000000000000000000000000000c026279"},
	{&lock{key: "k", state: model.KeyState{Writer: true, Last: core.PreviousReleased}}, "014c016b0000040000000100000000"},
	{&value{key: "k", until: goldenTime, text: "é"}, "0156016b809cc4f59ae1b10602c3a9"},
	{&position{values: true, cursor: "value.0"}, "0143010776616c75652e30"},
	{&record{}, "01520000000000000000000000"},
}

func emptyLike(v stored) stored { return reflect.New(reflect.TypeOf(v).Elem()).Interface().(stored) }

func TestStoredFormatIsUnchanged(t *testing.T) {
	for i, g := range golden {
		if got := hex.EncodeToString(encode(g.item)); got != g.hex {
			t.Errorf("item %d is encoded as %s, want %s", i, got, g.hex)
		}
		data, _ := hex.DecodeString(g.hex)
		got := emptyLike(g.item)
		if err := decode("key", Item{data, "v"}, got); err != nil || !reflect.DeepEqual(got, g.item) {
			t.Errorf("item %d is decoded as %+v (%v), want %+v", i, got, err, g.item)
		}
		for n := range data {
			if decode("key", Item{data[:n], "v"}, emptyLike(g.item)) == nil {
				t.Errorf("item %d is accepted with only %d bytes", i, n)
			}
		}
		got = emptyLike(g.item)
		if err := decode("key", Item{append(data, "a later field"...), "v"}, got); err != nil || !reflect.DeepEqual(got, g.item) {
			t.Errorf("with an appended field, item %d is decoded as %+v (%v)", i, got, err)
		}
	}
	if got, want := keyOf(valuePrefix, "k"), "value.g9ac6ad9518fdl9prkrmui0mtojm8kbtkng26l8klt1j2p281lt0"; got != want {
		t.Errorf("the key is %s, want %s", got, want)
	}
}

func TestCreationTimeIsAppendedToTheRecord(t *testing.T) {
	const stored = "01520000000000000000000000" + "54809cc4f59ae1b106" // never change these bytes
	want := record{created: goldenTime}
	data := encode(&want)
	if got := hex.EncodeToString(data); got != stored {
		t.Errorf("the record is encoded as %s, want %s", got, stored)
	}
	var got record
	if err := decode("key", Item{append(data, "a later field"...), "v"}, &got); err != nil || got != want {
		t.Errorf("the record is decoded as %+v (%v), want %+v", got, err, want)
	}
}

func TestTableIDIsAppendedToTheRecord(t *testing.T) {
	const stored = "01520000000000000000000000" + "49026964" // never change these bytes
	want := record{table: "id"}
	data := encode(&want)
	if got := hex.EncodeToString(data); got != stored {
		t.Errorf("the record is encoded as %s, want %s", got, stored)
	}
	var got record
	if err := decode("key", Item{append(data, "a later field"...), "v"}, &got); err != nil || got != want {
		t.Errorf("the record is decoded as %+v (%v), want %+v", got, err, want)
	}
}

func TestGapIsAppendedToTheRecord(t *testing.T) {
	const stored = "01520000000000000000000000" + "54809cc4f59ae1b106" + "47016b809cc4f59ae1b1060176" // never change these bytes
	want := record{created: goldenTime, gap: gap{key: "k", end: goldenTime, basis: "v"}}
	data := encode(&want)
	if got := hex.EncodeToString(data); got != stored {
		t.Errorf("the record is encoded as %s, want %s", got, stored)
	}
	var got record
	if err := decode("key", Item{append(data, "a later field"...), "v"}, &got); err != nil || got != want {
		t.Errorf("the record is decoded as %+v (%v), want %+v", got, err, want)
	}
}

// A field that is added to the model would silently be lost in each write.
func TestFormatCoversTheModel(t *testing.T) {
	for _, c := range []struct {
		of     any
		fields int
	}{{model.Record{}, 10}, {model.KeyState{}, 9}, {model.Vote{}, 6}, {model.Entry{}, 6}, {model.Tombstone{}, 3}, {model.Forced{}, 3}, {core.Owner{}, 2}} {
		if n := reflect.TypeOf(c.of).NumField(); n != c.fields {
			t.Errorf("%T has %d fields, but the format stores %d", c.of, n, c.fields)
		}
	}
}

func TestLongestLockFitsAnItem(t *testing.T) {
	const far, limit = math.MinInt64, maxOwners + reserveOwners
	label := strings.Repeat("x", request.MaxLabel)
	for _, votes := range []int{0, limit / 2, limit} {
		l := lock{key: strings.Repeat("k", request.MaxKey), ends: math.MaxUint32, lifted: far, state: model.KeyState{Keep: far}}
		id := func(i int) core.ID { return core.ID{byte(i >> 8), byte(i)} }
		for i := range votes {
			l.state.Votes = append(l.state.Votes, model.Vote{Owner: core.Owner{ID: id(i), Attempt: math.MaxUint32}, Token: far, Since: far, Until: far, Label: label})
		}
		for i := range 5000 {
			l.state.Tombs = append(l.state.Tombs, model.Tombstone{ID: id(i), Attempt: math.MaxUint32, Until: far + model.Time(i)})
		}
		forced := (limit-votes+1)*forcedPerOwner - 1
		for i := range forced + 1 {
			l.state.Forced = append(l.state.Forced, model.Forced{ID: id(i), Label: label, Until: far})
		}
		if err := admit(quorum.KindForce, &model.KeyState{}, &l.state); !errors.Is(err, ErrFull) {
			t.Errorf("admit = %v for %d votes and %d displaced owners, want ErrFull", err, votes, forced+1)
		}
		l.state.Forced = l.state.Forced[:forced]
		const remainingFields = 2 * 10 // at and the counter, which are zero so that all differences are long
		data, got := l.fit(), lock{}
		if err := decode("key", Item{data, "v"}, &got); err != nil || len(data)+remainingFields > MaxItemSize {
			t.Fatalf("the item has %d bytes (%v)", len(data), err)
		}
		s := got.state
		if len(s.Votes) != votes || len(s.Tombs) != maxTombstones || s.Tombs[0].Until != far+5000-maxTombstones {
			t.Errorf("%d votes and %d tombstones remain, want all votes and the latest tombstones in order", len(s.Votes), len(s.Tombs))
		}
		if len(s.Forced) != forced {
			t.Errorf("%d of %d displaced owners remain", len(s.Forced), forced)
		}
	}
}

// All known fields of an accepted item must be rewritten without a loss.
func FuzzDecode(f *testing.F) {
	for _, g := range golden {
		f.Add(encode(g.item))
	}
	f.Add(encode(&record{created: goldenTime, gap: gap{key: "k", end: goldenTime, basis: "v"}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, v := range []stored{&record{}, &lock{}, &value{}, &position{}} {
			if decode("key", Item{data, "v"}, v) == nil && !bytes.HasPrefix(data, encode(v)) {
				t.Errorf("%x is rewritten as %x", data, encode(v))
			}
		}
	})
}
