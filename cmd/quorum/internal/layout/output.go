// Package layout writes the messages, paragraphs, tables and JSON that the subcommands print.
package layout

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// invalidOptionPrefix is omitted from messages because the exit code implies it.
var invalidOptionPrefix = strings.TrimPrefix(quorum.ErrInvalidOption.Error(), "quorum: ") + ": "

// Message writes one line, prefixed with "quorum: " to distinguish it from the output of the child
// process. Control characters are replaced.
func Message(w io.Writer, format string, args ...any) {
	text := strings.TrimPrefix(fmt.Sprintf(format, args...), "quorum: ")
	text = strings.Replace(strings.ReplaceAll(text, ": quorum: ", ": "), invalidOptionPrefix, "", 1)
	_, _ = fmt.Fprintf(w, "quorum: %s\n", view.Printable(strings.NewReplacer("\n", "; ", "\t", " ").Replace(text)))
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	file, ok := w.(interface{ Fd() uintptr })
	return ok && term.IsTerminal(int(file.Fd()))
}

// PrintLines prints the paragraphs that are not empty, wrapped and without control characters.
func PrintLines(w io.Writer, paragraphs ...string) error {
	for _, text := range paragraphs {
		if text == "" {
			continue
		}
		if err := Paragraph(w, "", text); err != nil {
			return err
		}
	}
	return nil
}

// ErrorJSON is a store's failure in the --json output of any command.
type ErrorJSON struct {
	Error     string       `json:"error,omitempty"`
	ErrorKind failure.Kind `json:"error_kind,omitempty"`
}

func NewErrorJSON(err error) ErrorJSON { return ErrorJSON{ErrorText(err), failure.Of(err)} }

func ErrorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func WriteJSON(w io.Writer, v any) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	return encoder.Encode(v)
}

// BackgroundWriter writes to a file from a dedicated goroutine, so that a full pipe or a terminal
// suspended with Ctrl-S blocks neither the lock nor the child process.
type BackgroundWriter struct {
	file  *os.File
	queue chan queuedWrite
}

type queuedWrite struct {
	text    []byte
	written chan<- struct{} // closed after the write, unless it is nil
}

const (
	// writeQueue is the maximum number of pending writes. Further writes are dropped.
	writeQueue = 256
	// FlushLimit bounds the wait for pending writes at exit. It is reached only if standard error is
	// blocked, and long enough that a loaded machine does not lose the final error message.
	FlushLimit = 5 * time.Second
)

func NewBackgroundWriter(file *os.File) *BackgroundWriter {
	w := &BackgroundWriter{file: file, queue: make(chan queuedWrite, writeQueue)}
	go func() { // ends with the process
		for next := range w.queue {
			_, _ = w.file.Write(next.text)
			if next.written != nil {
				close(next.written)
			}
		}
	}()
	return w
}

func (w *BackgroundWriter) Write(text []byte) (int, error) {
	select {
	case w.queue <- queuedWrite{text: bytes.Clone(text)}:
	default:
	}
	return len(text), nil
}

// Fd returns the file descriptor, so that callers can detect a terminal.
func (w *BackgroundWriter) Fd() uintptr { return w.file.Fd() }

// Flush waits up to FlushLimit for pending writes.
func (w *BackgroundWriter) Flush() {
	written := make(chan struct{})
	select {
	case w.queue <- queuedWrite{written: written}:
	default:
		return
	}
	select {
	case <-written:
	case <-time.After(FlushLimit):
	}
}
