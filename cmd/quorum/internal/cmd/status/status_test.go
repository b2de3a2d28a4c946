package status

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/santhosh-tekuri/jsonschema/v6"
)

func TestStatusJSONMatchesSchema(t *testing.T) {
	compiler := jsonschema.NewCompiler()
	compiler.AssertFormat()
	schema := compiler.MustCompile("../../../testdata/status.schema.json")
	holder := quorum.Holder{Owner: "0123456789ab", Label: "a <b> & c", Token: 7, Since: time.Now(), Left: time.Second}
	reader := holder
	reader.Mode = quorum.ModeShared
	for _, status := range []quorum.Status{
		{Key: "k", Verdict: quorum.VerdictFree, Stores: []quorum.StoreStatus{{Name: "a"}}},
		{Key: "k", Verdict: quorum.VerdictUnknown, Stores: []quorum.StoreStatus{
			{Name: "a", Err: errors.New("no route to host")}, {Name: "b", State: quorum.State{Quarantine: true}},
		}},
		{Key: "k", Verdict: quorum.VerdictHeld, Stores: []quorum.StoreStatus{
			{Name: "a", State: quorum.State{Counter: 7, Holders: []quorum.Holder{holder}}},
			{Name: "b", State: quorum.State{Counter: 7, Holders: []quorum.Holder{reader, reader}}},
		}},
	} {
		var out bytes.Buffer
		if err := printJSON(&out, &status, slots{}, nil); err != nil {
			t.Fatal(err)
		}
		value, err := jsonschema.UnmarshalJSON(strings.NewReader(out.String()))
		if err := errors.Join(err, schema.Validate(value)); err != nil {
			t.Fatalf("%v in:\n%s", err, &out)
		}
		if got := value.(map[string]any)["verdict"]; got != status.Verdict.String() {
			t.Errorf("verdict %s, want %s", got, status.Verdict)
		}
	}
}

func TestStatusReplacesControlCharactersInLabels(t *testing.T) {
	var out bytes.Buffer
	status := quorum.Status{Key: "k", Verdict: quorum.VerdictHeld, Stores: []quorum.StoreStatus{
		{Name: "a", State: quorum.State{Holders: []quorum.Holder{{Label: "x\x1b[2Jy\n", Token: 1}}}},
	}}
	if err := printTable(&out, &status, slots{}, nil); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "x?[2Jy?") {
		t.Errorf("got %q", out.String())
	}
}

func TestStatusReplacesControlCharactersInTheKey(t *testing.T) {
	for _, used := range []slots{{}, {Count: 2, Held: 1}} {
		var out strings.Builder
		err := printTable(&out, &quorum.Status{Key: "a\x1b[2Jb"}, used, nil)
		if err != nil || strings.Contains(out.String(), "\x1b") || !strings.HasPrefix(out.String(), "a?[2Jb: ") {
			t.Errorf("status printed %q, %v", out.String(), err)
		}
	}
}
