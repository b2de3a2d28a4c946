package locklog

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"strings"
	"time"
)

// record is a line that quorum.Log writes through slog.JSONHandler. Other loggers use other names and
// units: zap writes 14.8 s as 14.8, which would end a lease after 14 ns. Such lines must not be read.
type record struct {
	Time    time.Time `json:"time"`
	Level   string    `json:"level"`
	Message string    `json:"msg"`
	attributes
}

// attributes are the attributes of a record that the check needs.
type attributes struct {
	Key       string        `json:"key"`
	Token     int64         `json:"token"`
	Owner     string        `json:"owner"`
	Holder    string        `json:"holder"`
	Mode      string        `json:"mode"`
	Error     string        `json:"error"`
	Waited    time.Duration `json:"waited"`
	Held      time.Duration `json:"held"`
	Releasing time.Duration `json:"releasing"`
	Left      time.Duration `json:"left"`
	Missed    int           `json:"missed"`
	Elsewhere bool          `json:"elsewhere"` // only in stored logs of quorum acquire
}

var slogFormat = json.JoinOptions(lenient, jsonv1.FormatDurationAsNano(true))

func parseRecord(object jsontext.Value) (r record, ok bool) {
	if json.Unmarshal(object, &r, slogFormat) != nil || r.Message == "" {
		return r, false
	}
	if r.Token == 0 { // the attributes may be in a group
		for _, child := range children(object) {
			var group attributes
			if child.Kind() == '{' && json.Unmarshal(child, &group, slogFormat) == nil && (group.Key != "" || group.Missed > 0) {
				r.attributes = group
			}
		}
	}
	return r, true
}

// isUsable reports whether a record has what the check needs to place it in a lease. An acquisition with
// less than a millisecond left comes from a logger that does not write durations in nanoseconds.
func (r *record) isUsable(kind eventKind) bool {
	hasWrongUnit := kind == eventAcquired && r.Left > 0 && r.Left < time.Millisecond
	return !r.Time.IsZero() && r.Key != "" && r.Owner != "" && r.Token != 0 && !hasWrongUnit
}

// readRecord reports whether an object is a usable record about a held lock, and then adds it.
func (f *fileReader) readRecord(object jsontext.Value) bool {
	r, ok := parseRecord(object)
	if !ok {
		return false
	}
	f.hasDebug = f.hasDebug || strings.EqualFold(r.Level, "debug")
	waitsForLock := strings.HasPrefix(r.Message, "waiting for ") && r.Key != ""
	f.hasWaiter = f.hasWaiter || waitsForLock || r.Message == "lock not acquired"
	if r.Missed > 0 && (waitsForLock || strings.Contains(r.Message, "lock")) {
		f.logs.addGap(f.at, "earlier records were dropped because the log was blocked; write the log to a faster destination")
	}
	kind, known := messages[r.Message]
	if !known || !r.isUsable(kind) {
		return false
	}
	l, at := f.logs, r.Time.UnixNano()
	m := event{
		Place: f.at, kind: kind, shared: r.Mode == "shared", elsewhere: kind == eventEnded && r.Elsewhere, token: r.Token,
		at: at - int64(r.Releasing), message: l.intern(r.Message), holder: l.intern(r.Holder), errorText: r.Error,
	}
	if kind == eventAcquired {
		m.requestedAt = at - int64(r.Waited)
	}
	if r.Held > 0 {
		rounding := min(r.Held/200, time.Second/2) // the log has three digits, or whole seconds
		m.heldSince = at - int64(r.Held-rounding)
	}
	f.events++
	l.add(leaseID{l.intern(r.Key), r.Owner}, m, r.Left)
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
