package demo

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorum"
)

// width is the number of columns that the output fits in.
const width = 80

// screen prints the demo's progress. It only appends lines, so every event stays visible.
type screen struct {
	mu       sync.Mutex
	out      io.Writer
	terminal bool
	began    time.Time
}

func newScreen(out io.Writer) *screen {
	s := &screen{out: out, began: time.Now()}
	if f, ok := out.(*os.File); ok {
		info, err := f.Stat()
		s.terminal = err == nil && info.Mode()&os.ModeCharDevice != 0
	}
	return s
}

// line prints a line as it is.
func (s *screen) line(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, format+"\n", args...)
}

// event prints a text with the time.
func (s *screen) event(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stamp := fmt.Sprintf("%6.2f  ", time.Since(s.began).Seconds())
	fmt.Fprintln(s.out, wrap(stamp, fmt.Sprintf(format, args...)))
}

// wrap breaks text between words, so that a token is never split, and aligns its lines after prefix.
func wrap(prefix, text string) string {
	var full strings.Builder
	line := prefix
	for i, word := range strings.Fields(text) {
		switch {
		case i == 0:
			line += word
		case len(line)+1+len(word) <= width:
			line += " " + word
		default:
			full.WriteString(line + "\n")
			line = strings.Repeat(" ", len(prefix)) + word
		}
	}
	return full.String() + line
}

// voters lists the stores that granted their votes. During a renewal, only the token shows such a vote.
func voters(votes []quorum.Vote) string {
	var names []string
	for _, v := range votes {
		if v.Outcome == quorum.OutcomeGranted || v.Token != 0 {
			names = append(names, v.Store)
		}
	}
	return strings.Join(names, " ")
}
