package testbed

import (
	"bytes"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing/synctest"

	"github.com/quorumlock/quorum"
)

// LogLines collects what slog writes.
type LogLines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *LogLines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// Take returns the lines since the last call.
func (l *LogLines) Take() []string {
	synctest.Wait() // an event may arrive after the result that it reports
	l.mu.Lock()
	defer l.mu.Unlock()
	text := strings.TrimSpace(l.text.String())
	l.text.Reset()
	if text == "" {
		return nil
	}
	return strings.Split(text, "\n")
}

// To returns an option that logs to l without nondeterministic attributes.
func (l *LogLines) To(level slog.Level) quorum.Option {
	return quorum.Log(slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: level, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		switch a.Key {
		case "owner":
			return slog.Attr{}
		case "token": // it depends on the time
			a.Value = slog.StringValue("…")
		case "holder":
			host, _ := os.Hostname()
			label, _, _ := strings.Cut(a.Value.String(), host+" pid ")
			a.Value = slog.StringValue(label + "…")
		}
		return a
	}})))
}
