package locklog

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"strings"
)

const (
	// maxLine is the length at which reading stops. Lines about locks are far shorter.
	maxLine = 16 << 20
	// maxParseFailures is the number of braces that may fail to start an object before the rest of a line
	// is skipped. Each one costs a scan of the remainder.
	maxParseFailures = 100
	// maxDepth is the deepest nesting at which a wrapped record is read. Each level costs another scan.
	maxDepth = 8
)

const unreadableRecord = "cannot read a lock record; each must be a complete line from slog.JSONHandler, " +
	"with its default field names and units; change the logger, or remove the line if it is truncated"

// Place is a line in a file.
type Place struct {
	File string
	Line int
}

func (p Place) String() string {
	if p.Line == 0 {
		return p.File
	}
	return fmt.Sprintf("%s:%d", p.File, p.Line)
}

// Read adds the lines of the named log, which may be gzip-compressed. It fails only if r fails or the
// compressed data is corrupt. Content that it cannot read is reported in [Verdict.Gaps].
func (l *Logs) Read(name string, r io.Reader) error {
	buffered := bufio.NewReader(r)
	r = buffered
	if start, _ := buffered.Peek(2); string(start) == "\x1f\x8b" {
		unpacked, err := gzip.NewReader(buffered)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		r = unpacked
	}
	f := &fileReader{logs: l, at: Place{name, 1}}
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 1<<16), maxLine)
	for ; lines.Scan(); f.at.Line++ {
		f.hasContent = f.hasContent || len(bytes.TrimSpace(lines.Bytes())) > 0
		f.readText(lines.Bytes(), 0)
	}
	switch err := lines.Err(); {
	case errors.Is(err, io.ErrUnexpectedEOF):
		l.addGap(f.at, "the compressed file is truncated; check it again when it is complete")
	case errors.Is(err, bufio.ErrTooLong):
		l.addGap(f.at, fmt.Sprintf("cannot read past a line of more than %d MiB; remove that line", maxLine>>20))
	case err != nil:
		return fmt.Errorf("%v: %w", f.at, err)
	case f.hasContent && f.events == 0 && f.unreadable == 0 && !f.showsOnlyWaiting():
		l.addGap(Place{File: name}, "no lock records found; pass UTF-8 text, plain or gzipped, from slog.JSONHandler at debug level, "+
			"or omit the file if its process took no locks")
	case f.events > 0 && !f.hasDebug:
		l.addGap(Place{File: name}, "no debug-level records found, so most acquisitions are missing; log at debug level")
	}
	return nil
}

// fileReader finds the records in one file.
type fileReader struct {
	logs       *Logs
	at         Place
	events     int  // records about held locks that were read
	unreadable int  // such records that could not be read
	hasContent bool // the file has a line that is not blank
	hasDebug   bool // the file has debug-level records
	hasWaiter  bool // the file has records of acquisitions that waited or failed
}

// showsOnlyWaiting reports whether a file without events is complete: its process tried to acquire a
// lock, and at debug level it would have logged a success.
func (f *fileReader) showsOnlyWaiting() bool { return f.hasWaiter && f.hasDebug }

func (f *fileReader) reportUnreadable() {
	f.unreadable++
	f.logs.addGap(f.at, unreadableRecord)
}

// readText reads the JSON objects in a line, or in a string that wraps a line. The text around them may
// be a prefix, as added by container runtimes, or what is left of a truncated record.
func (f *fileReader) readText(text []byte, depth int) {
	if !bytes.Contains(text, []byte("lock ")) && !bytes.Contains(text, []byte("owner")) && !bytes.Contains(text, []byte("missed")) {
		return
	}
	var other []byte
	for failures := 0; failures < maxParseFailures; {
		start := bytes.IndexByte(text, '{')
		if start < 0 {
			break
		}
		object, err := newDecoder(text[start:]).ReadValue()
		if err != nil {
			other, text = append(other, text[:start+1]...), text[start+1:]
			failures++
			continue
		}
		other, text = append(other, text[:start]...), text[start+len(object):]
		f.readValue(object, depth)
	}
	if other = append(other, text...); mentionsEvent(other) || isPartOfRecord(other) {
		f.reportUnreadable()
	}
}

// readValue reads the records in a JSON value. Collectors such as Docker and journald wrap a record in a
// field of their own record, as a string or as an object.
func (f *fileReader) readValue(value jsontext.Value, depth int) {
	if value.Kind() == '{' && f.readRecord(value) {
		return
	}
	found := f.events + f.unreadable
	switch {
	case depth == maxDepth:
	case value.Kind() == '"':
		text, _ := jsontext.AppendUnquote(nil, value) // it replaces invalid UTF-8
		f.readText(text, depth+1)
	default:
		for _, child := range children(value) {
			f.readValue(child, depth+1)
		}
	}
	if foundNothing := f.events+f.unreadable == found; foundNothing && mentionsEvent(value) {
		f.reportUnreadable()
	}
}

// children returns the elements of an array, or the names and values of an object.
func children(value jsontext.Value) (all []jsontext.Value) {
	decoder := newDecoder(value)
	_, _ = decoder.ReadToken() // the opening bracket
	for {
		child, err := decoder.ReadValue()
		if err != nil { // the closing bracket
			return all
		}
		all = append(all, child.Clone())
	}
}

// lenient accepts duplicate names, which Logger.With can produce, and text that a collector has truncated inside a character.
var lenient = json.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

func newDecoder(text []byte) *jsontext.Decoder {
	return jsontext.NewDecoder(bytes.NewBuffer(text), lenient)
}

// mentionsEvent reports whether text looks like a record about a held lock, in any format, or like one from which
// a logger has removed the token or the owner as a secret.
func mentionsEvent(text []byte) bool {
	has := func(part string) bool { return bytes.Contains(text, []byte(part)) }
	if hasAttributes := (has("token") && has("owner")) || has(`"left":`); !hasAttributes {
		return false
	}
	for message := range messages {
		if has(message) {
			return true
		}
	}
	return false
}

// isPartOfRecord reports whether text looks like the start or the end of a truncated lock record.
func isPartOfRecord(text []byte) bool {
	s := string(text)
	return strings.Contains(s, `"msg":"lock `) || (strings.Contains(s, `"token":`) && strings.Contains(s, `"owner":`))
}
