package locklog

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	// maxLine is the number of bytes examined per line. Lines about locks are far shorter.
	maxLine = 1 << 20
	// maxParseFailures is the number of braces that may fail to start an object before the rest of a line
	// is skipped. Each one costs a scan of the remainder.
	maxParseFailures = 100
)

// Place is a line in a file.
type Place struct {
	File string
	Line int
}

func (p Place) String() string { return fmt.Sprintf("%s:%d", p.File, p.Line) }

// Read adds the lines of the named log, which may be gzip-compressed. An error identifies the
// first line that could not be read. Invalid lines are noted in the [Verdict].
func (l *Logs) Read(name string, r io.Reader) error {
	in := bufio.NewReaderSize(r, 1<<16)
	if start, _ := in.Peek(2); len(start) == 2 && start[0] == 0x1f && start[1] == 0x8b {
		unpacked, err := gzip.NewReader(in)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		in = bufio.NewReaderSize(unpacked, 1<<16)
	}
	if start, _ := in.Peek(4); len(start) == 4 {
		if format := detectBinaryFormat(start); format != "" {
			return fmt.Errorf("%s: expected UTF-8 text, found %s", name, format)
		}
	}
	f := &file{name: name}
	l.files = append(l.files, f)
	for at := (Place{name, 1}); ; at.Line++ {
		line, skipped, err := readLine(in)
		if len(bytes.TrimSpace(line)) > 0 {
			f.content = true
			l.readLine(f, at, line)
		}
		if skipped {
			f.markUnread(at)
		}
		switch {
		case err == io.EOF:
			return nil
		case errors.Is(err, io.ErrUnexpectedEOF): // a compressed file that is truncated or still being written
			l.note(at, "the file is truncated")
			return nil
		case err != nil:
			return fmt.Errorf("%v: %w", at, err)
		}
	}
}

// detectBinaryFormat identifies a binary file format by its first bytes.
func detectBinaryFormat(start []byte) string {
	for _, f := range []struct{ magic, name string }{
		{"\xff\xfe", "UTF-16 text"}, {"\xfe\xff", "UTF-16 text"}, {"\x28\xb5\x2f\xfd", "zstd-compressed data"},
		{"BZh", "bzip2-compressed data"}, {"\xfd7zX", "xz-compressed data"}, {"PK\x03\x04", "a ZIP archive"},
	} {
		if bytes.HasPrefix(start, []byte(f.magic)) {
			return f.name
		}
	}
	return ""
}

// readLine returns at most maxLine bytes of the next line. skipped reports whether the rest
// mentions a lock event.
func readLine(in *bufio.Reader) (line []byte, skipped bool, err error) {
	for {
		part, err := in.ReadSlice('\n')
		if err != bufio.ErrBufferFull && line == nil {
			return part, false, err
		}
		fits := min(len(part), maxLine-len(line))
		line, skipped = append(line, part[:fits]...), skipped || mentionsEvent(part[fits:])
		if err != bufio.ErrBufferFull {
			return line, skipped, err
		}
	}
}

// mentionsEvent reports whether text looks like a lock event, in any format.
func mentionsEvent(text []byte) bool {
	if !bytes.Contains(text, []byte("token")) || !bytes.Contains(text, []byte("owner")) {
		return false
	}
	for message := range messages {
		if bytes.Contains(text, []byte(message)) {
			return true
		}
	}
	return false
}

// readLine reads the lock events in a line and returns the number of log records in it. The line
// may have a prefix, as added by container runtimes, or start with the rest of a truncated line.
func (l *Logs) readLine(f *file, at Place, line []byte) int {
	if !bytes.Contains(line, []byte(`lock `)) && !bytes.Contains(line, []byte(`token`)) {
		return 0
	}
	events := f.events
	objects, broken := 0, 0
	for rest := line; broken < maxParseFailures; {
		start := bytes.IndexByte(rest, '{')
		if start < 0 {
			break
		}
		rest = rest[start:]
		var object map[string]any
		decoder := json.NewDecoder(bytes.NewReader(rest))
		if decoder.Decode(&object) != nil {
			rest = rest[1:]
			broken++
			continue
		}
		rest = rest[decoder.InputOffset():]
		objects += l.readValue(f, at, object)
	}
	truncated := broken > 0 || bytes.Count(line, []byte("}")) > bytes.Count(line, []byte("{"))
	switch {
	case bytes.Contains(line, []byte(`msg="lock `)):
		f.text = true
	case f.events == events && !truncated && mentionsEvent(line):
		f.markUnread(at)
	case bytes.Count(line, []byte(`{"time"`)) > objects || (objects == 0 && bytes.Contains(line, []byte(`"token":`))):
		l.note(at, "ignoring an incomplete record")
	}
	return objects
}

// readValue reads the log records in a JSON value and returns their number. Collectors such as
// Docker and journald wrap a record in a field of their own record, as a string or as an object.
func (l *Logs) readValue(f *file, at Place, value any) (records int) {
	switch value := value.(type) {
	case string:
		if strings.Contains(value, `{"`) || strings.Contains(value, `"lock `) || strings.Contains(value, `"token":`) {
			return l.readLine(f, at, []byte(value))
		}
	case []any:
		for _, element := range value {
			records += l.readValue(f, at, element)
		}
	case map[string]any:
		events := f.events
		if l.readObject(f, at, value) {
			records++
		}
		if f.events == events {
			for _, name := range slices.Sorted(maps.Keys(value)) {
				records += l.readValue(f, at, value[name])
			}
		}
	}
	return records
}

// readObject reports whether the object is a log record, and adds its lock event, if any.
func (l *Logs) readObject(f *file, at Place, object map[string]any) bool {
	message, ok := firstField(object, "msg", "message").(string)
	if !ok {
		return false
	}
	if missed, _ := object["missed"].(float64); missed > 0 && strings.HasPrefix(message, "lock ") {
		l.note(at, fmt.Sprintf("%.0f earlier records were dropped because the log was blocked", missed))
	}
	fields := object
	if object["key"] == nil { // the attributes may be in a group
		for _, v := range object {
			if group, ok := v.(map[string]any); ok && group["key"] != nil {
				fields = group
			}
		}
	}
	if level, _ := object["level"].(string); strings.EqualFold(level, "debug") {
		f.debug = true
	}
	kind, known := messages[message]
	if !known {
		waitsForLock := strings.HasPrefix(message, "waiting for ") && fields["key"] != nil
		if waitsForLock || message == "lock not acquired" {
			f.waiter = true
		}
		return true
	}
	m := event{Place: at, kind: kind, message: l.intern(message), shared: fields["mode"] == "shared"}
	m.elsewhere = kind == eventEnded && fields["elsewhere"] == true
	var id leaseID
	key, _ := fields["key"].(string)
	id.key = l.intern(key)
	id.owner, _ = fields["owner"].(string)
	holder, _ := fields["holder"].(string)
	m.holder = l.intern(holder)
	m.errorText, _ = fields["error"].(string)
	token, _ := fields["token"].(float64) // at most 53 bits
	m.token = int64(token)
	m.at, ok = parseTime(firstField(object, "time", "ts", "timestamp", "@timestamp"))
	switch {
	case !ok:
		l.note(at, "ignoring a record without a timestamp")
		return true
	case id.key == "" || id.owner == "" || m.token == 0:
		l.note(at, "ignoring a record without a key, owner or token")
		return true
	}
	if kind == eventAcquired {
		m.requestedAt = m.at - int64(parseDuration(fields["waited"]))
	}
	if held := parseDuration(fields["held"]); held > 0 {
		rounding := min(held/200, time.Second/2) // the log has three digits, or whole seconds
		m.heldSince = m.at - int64(held-rounding)
	}
	m.at -= int64(parseDuration(fields["releasing"]))
	l.add(f, id, m, parseDuration(fields["left"]))
	return true
}

// intern interns s, because the same few strings occur in every line.
func (l *Logs) intern(s string) string {
	if interned, ok := l.interned[s]; ok {
		return interned
	}
	if l.interned == nil {
		l.interned = map[string]string{}
	}
	l.interned[s] = s
	return s
}

func firstField(object map[string]any, names ...string) any {
	for _, name := range names {
		if v := object[name]; v != nil {
			return v
		}
	}
	return nil
}

// parseDuration parses a duration given in nanoseconds, as slog writes it, or as text.
func parseDuration(v any) time.Duration {
	switch v := v.(type) {
	case float64:
		return time.Duration(v)
	case string:
		d, _ := time.ParseDuration(v)
		return d
	}
	return 0
}

// parseTime reads a time as text or as a number of seconds, and returns its Unix time in nanoseconds.
func parseTime(v any) (at int64, ok bool) {
	switch v := v.(type) {
	case string:
		t, err := time.Parse(time.RFC3339Nano, v)
		return t.UnixNano(), err == nil
	case float64:
		return int64(v * 1e9), v > 0
	}
	return 0, false
}
