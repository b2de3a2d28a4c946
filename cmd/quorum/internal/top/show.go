package top

import (
	"context"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// IsScreen reports whether a file is a terminal that can be redrawn in place.
func IsScreen(f *os.File) bool { return term.IsTerminal(int(f.Fd())) && os.Getenv("TERM") != "dumb" }

// Plain writes a snapshot as text.
func Plain(w io.Writer, s *view.Snapshot) error {
	return layout.WriteLines(w, append([]layout.Line{{Text: s.At.Format(plainTimestamp)}}, draw(s, size{}, 0)...))
}

const (
	enterAltScreen = "\x1b[?1049h\x1b[?25l" // switch to the alternate screen and hide the cursor
	leaveAltScreen = "\x1b[?25h\x1b[?1049l"
	redrawInterval = 200 * time.Millisecond // the refresh interval, which also picks up terminal resizes
)

// Show displays the watcher's snapshots until ctx is canceled, the user presses q or Ctrl-C, or
// the terminal is closed.
func Show(ctx context.Context, w *view.Watcher, in, out *os.File) error {
	keys := make(chan string)
	if before, err := term.MakeRaw(int(in.Fd())); err == nil { // without raw mode, only a signal can quit
		defer term.Restore(int(in.Fd()), before)
		go read(ctx, in, keys) // ends with the process
	}
	if _, err := io.WriteString(out, enterAltScreen); err != nil {
		return err
	}
	defer io.WriteString(out, leaveAltScreen)
	color := os.Getenv("NO_COLOR") == ""
	tick := time.NewTicker(redrawInterval)
	defer tick.Stop()
	skip := 0
	drawn := -1
	dim := size{}
	for {
		s := w.Snapshot()
		now := size{80, 24}
		if width, height, err := term.GetSize(int(out.Fd())); err == nil && width > 0 && height > 0 {
			now = size{width, height}
		}
		if s.Number != drawn || now != dim {
			drawn, dim = s.Number, now
			if _, err := io.WriteString(out, screen(draw(s, dim, skip), dim, color)); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case key := <-keys:
			switch key {
			case "q", "Q", "\x03", "\x04":
				return nil
			case " ", "f", "\x1b[6~", "\x1b[B":
				skip = min(skip+dim.height/2, max(len(s.Locks)-1, 0))
			case "b", "\x1b[5~", "\x1b[A":
				skip = max(skip-dim.height/2, 0)
			}
			drawn = -1
		}
	}
}

// read forwards key presses. Bytes that arrive together count as one key.
func read(ctx context.Context, in io.Reader, keys chan<- string) {
	buffer := make([]byte, 16)
	for {
		n, err := in.Read(buffer)
		if err != nil {
			return
		}
		select {
		case keys <- string(buffer[:n]):
		case <-ctx.Done():
			return
		}
	}
}

// screen returns the terminal output that replaces the previous frame with lines.
func screen(lines []layout.Line, dim size, color bool) string {
	var text strings.Builder
	text.WriteString("\x1b[H")
	lines = lines[:min(len(lines), dim.height-1)]
	for _, l := range lines {
		if color && l.Style != "" {
			text.WriteString(l.Style + l.Text + "\x1b[0m")
		} else {
			text.WriteString(l.Text)
		}
		text.WriteString("\x1b[K\r\n")
	}
	text.WriteString("\x1b[J") // clear the rest of the previous frame
	if color {
		text.WriteString(layout.Faint)
	}
	text.WriteString("\x1b[999H" + layout.Truncate("press q to quit", dim.width, true) + "\x1b[0m") // in the last line
	return text.String()
}
