package locklog_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/sim/locklog"
)

// A log may be a plain file or be wrapped by a container runtime.
func TestReadAcceptsCommonLogFormats(t *testing.T) {
	a, b := line(0, "lock acquired", 1, byA), line(1000, "lock acquired", 2, byB)+line(2000, "lock renewed", 1, "")
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, _ = io.WriteString(z, a+b)
	_ = z.Close()
	docker := func(text string) string {
		var out strings.Builder
		for l := range strings.Lines(text) {
			fmt.Fprintf(&out, `{"log":%q,"stream":"stdout","time":"2026-01-01T00:00:00Z"}`+"\n", l)
		}
		return out.String()
	}
	for _, c := range []struct {
		name, text string
		note       string // a substring of the only gap reported
	}{
		{"plain", a + b, ""},
		{"from Windows", "\ufeff" + strings.ReplaceAll(a+b, "\n", "\r\n"), ""},
		{"compressed", packed.String(), ""},
		{"compressed and truncated", packed.String()[:packed.Len()-8], "log:4: the compressed file is truncated"},
		{"from Docker", docker(a + b), ""},
		{"from Kubernetes", "2026-01-01T00:00:00.1Z stdout F " + a + "2026-01-01T00:00:00.1Z stdout F " + b, ""},
		{"in a group", strings.NewReplacer(`"key"`, `"locks":{"key"`, "}\n", "}}\n").Replace(a + b), ""},
		{"with a repeated attribute", strings.ReplaceAll(a+b, `"key"`, `"owner":"payments","key"`), ""},
		{"with the application's own records", a + b + `{"level":"INFO","msg":"lock acquired","key":"k","token":1}`, ""},
		{"two records on one line", strings.ReplaceAll(a+b, "\n", ""), ""},
		{"truncated at the end", a + b + a[:110], "log:4: cannot read a lock record"},
		{"truncated at the start", a[50:] + a + b, "log:1: cannot read a lock record"},
		{"interleaved records", a[:70] + a + b, "log:1: cannot read a lock record"},
		{"a very long line", strings.Repeat("x", 3<<20) + "\n" + a + b, ""},
		{"mixed with text records", a + b + `time=2026-01-01T00:00:00Z level=DEBUG msg="lock acquired" key=k token=1 owner=1` + "\n", "slog.JSONHandler"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var logs locklog.Logs
			if err := logs.Read("log", strings.NewReader(c.text)); err != nil {
				t.Fatal(err)
			}
			v := logs.Judge(0)
			notes := fmt.Sprint(v.Gaps)
			if len(v.Findings) != 1 || (c.note == "") != (len(v.Gaps) == 0) || !strings.Contains(notes, c.note) {
				t.Errorf("unexpected verdict: %+v", v)
			}
		})
	}
	if err := new(locklog.Logs).Read("log", strings.NewReader("\x1f\x8bnonsense..")); err == nil || !strings.HasPrefix(err.Error(), "log: gzip") {
		t.Errorf("corrupt compressed data: %v", err)
	}
}

// FuzzRead checks that Read, Judge and Page handle arbitrary input.
func FuzzRead(f *testing.F) {
	f.Add([]byte(line(0, "lock acquired", 1, byA) + line(1000, "lock acquired", 2, byB) + line(2000, "lock renewed", 1, "")))
	f.Add([]byte(line(0, "lock acquired", 1, byA+`,"mode":"shared"`) + line(1, "lock promoted", 2, `,"owner":"1"`) + line(2, "lock demoted", 2, `,"owner":"1"`) +
		line(3, "lock handed over", 2, `,"owner":"1"`) + line(4, "lock lost", 2, `,"owner":"1"`)))
	f.Fuzz(func(t *testing.T, text []byte) {
		var logs locklog.Logs
		if logs.Read("log", bytes.NewReader(text)) != nil {
			return
		}
		v := logs.Judge(time.Millisecond)
		for _, finding := range v.Findings {
			_ = finding.String()
		}
		if err := logs.Page(io.Discard, v); err != nil && v.Leases > 0 {
			t.Error(err)
		}
	})
}

// A long line of unclosed braces must not take quadratic time.
func TestMalformedLineHasBoundedCost(t *testing.T) {
	allocations := func(braces int) float64 {
		text := "lock token " + strings.Repeat(`{"a":`, braces) + "\n"
		return testing.AllocsPerRun(1, func() {
			if err := new(locklog.Logs).Read("a.log", strings.NewReader(text)); err != nil {
				t.Error(err)
			}
		})
	}
	if short, long := allocations(500), allocations(2000); long > 8*short {
		t.Errorf("a line took %.0f allocations, and one with four times as many braces took %.0f", short, long)
	}
}

func TestWrappedRecordsAreRead(t *testing.T) {
	for _, wrapper := range []string{
		`{"MESSAGE":%q,"_PID":"7"}`, `{"message":%q}`, `{"time":"2026-01-01T00:00:00Z","msg":%q}`, `{"events":[{"message":%q}]}`, `{"jsonPayload":%s}`,
	} {
		var text strings.Builder
		for record := range strings.Lines(line(0, "lock acquired", 1, byA) + line(1000, "lock acquired", 2, byB) + line(2500, "lock released", 1, "")) {
			fmt.Fprintf(&text, wrapper+"\n", strings.TrimSpace(record))
		}
		var logs locklog.Logs
		if err := logs.Read("log", strings.NewReader(text.String())); err != nil {
			t.Fatal(err)
		}
		if v := logs.Judge(0); len(v.Findings) != 1 || len(v.Gaps) > 0 {
			t.Errorf("%s: %+v", wrapper, v)
		}
	}
}

func TestUnreadableFilesAreReported(t *testing.T) {
	record := line(0, "lock acquired", 1, byA)
	for name, tc := range map[string]struct {
		text     string
		reported bool
	}{
		"empty":                               {"\n", false},
		"a process that only waits":           {`{"level":"DEBUG","msg":"lock not acquired","key":"k"}`, false},
		"encoded":                             {fmt.Sprintf("%x", record), true},
		"indented":                            {strings.ReplaceAll(record, ",", ",\n"), true},
		"unknown time field":                  {strings.Replace(record, `"time"`, `"when"`, 1), true},
		"UTF-16":                              {"\xff\xfe" + strings.Join(strings.Split(record, ""), "\x00"), true},
		"zap":                                 {record + `{"level":"debug","ts":1.7e9,"msg":"lock acquired","key":"k","token":2,"owner":"2","left":14.8}`, true},
		"durations in seconds":                {record + line(0, "lock acquired", 2, `,"left":14.8`), true},
		"durations in milliseconds":           {record + line(0, "lock acquired", 2, `,"left":14800`), true},
		"durations as text":                   {record + line(0, "lock renewed", 1, `,"left":"14.8s"`), true},
		"another time format":                 {record + strings.Replace(record, `Z"`, `+0000"`, 1), true},
		"a redacted token":                    {record + strings.Replace(record, `"token":1`, `"token":"***"`, 1), true},
		"truncated after the message":         {record + record[:strings.Index(record, `"key"`)], true},
		"wrapped and truncated":               {record + fmt.Sprintf(`{"log":%q}`, record[:strings.Index(record, `"key"`)]), true},
		"one of two wrapped records":          {`{"events":[` + strings.TrimSpace(record) + `,{"message":"lock lost","token":1,"owner":"1"}]}`, true},
		"nested too deeply":                   {record + strings.Repeat(`{"a":`, 20) + strings.TrimSpace(record) + strings.Repeat("}", 20), true},
		"dropped before a grouped record":     {record + `{"msg":"lock store failed","locks":{"store":"a","missed":2}}`, true},
		"dropped before an outage":            {record + `{"msg":"waiting for stores to become available","key":"k","missed":2}`, true},
		"dropped before advice":               {record + `{"msg":"potential locking problem","missed":2}`, true},
		"a removed token":                     {record + strings.Replace(record, `"token":1,`, "", 1), true},
		"a removed owner":                     {record + strings.Replace(record, `"owner":"1",`, "", 1), true},
		"partly another format":               {record + "DEBUG lock acquired key=k token=2 owner=2\n", true},
		"partly other field names":            {record + strings.Replace(record, `"msg"`, `"event"`, 1), true},
		"partly beyond the line length limit": {record + strings.Repeat(" ", 16<<20) + record, true},
	} {
		var logs locklog.Logs
		if err := logs.Read("b.log", strings.NewReader(tc.text)); err != nil {
			t.Fatal(err)
		}
		if v := logs.Judge(0); strings.Contains(fmt.Sprint(v.Gaps), "b.log") != tc.reported {
			t.Errorf("%s: reported %q, want %v", name, v.Gaps, tc.reported)
		}
	}
}
