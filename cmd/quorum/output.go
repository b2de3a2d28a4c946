package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/cmd/quorum/internal/failure"
	"github.com/quorumlock/quorum/cmd/quorum/internal/shell"
	"github.com/quorumlock/quorum/cmd/quorum/internal/top"
	"github.com/quorumlock/quorum/cmd/quorum/internal/view"
)

// invalidOptionPrefix is omitted from messages because the exit code implies it.
var invalidOptionPrefix = strings.TrimPrefix(quorum.ErrInvalidOption.Error(), "quorum: ") + ": "

// message writes one line, prefixed with "quorum: " to distinguish it from the output of the child
// process. Control characters are replaced.
func message(w io.Writer, format string, args ...any) {
	text := strings.TrimPrefix(fmt.Sprintf(format, args...), "quorum: ")
	text = strings.Replace(strings.ReplaceAll(text, ": quorum: ", ": "), invalidOptionPrefix, "", 1)
	_, _ = fmt.Fprintf(w, "quorum: %s\n", view.Printable(strings.NewReplacer("\n", "; ", "\t", " ").Replace(text)))
}

// printError prints an error and the suggested next step on one line.
func printError(stderr io.Writer, err error) {
	exitErr := (*exit.Error)(nil)
	if err == nil || (errors.As(err, &exitErr) && exitErr.Err == nil) {
		return
	}
	if next := advice(err); next != "" {
		message(stderr, "%v; %s", err, next)
	} else {
		message(stderr, "%v", err)
	}
}

// isTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool {
	file, ok := w.(interface{ Fd() uintptr })
	return ok && term.IsTerminal(int(file.Fd()))
}

// printLines prints the paragraphs that are not empty, wrapped and without control characters.
func printLines(w io.Writer, paragraphs ...string) error {
	for _, text := range paragraphs {
		if text == "" {
			continue
		}
		if err := top.Paragraph(w, "", text); err != nil {
			return err
		}
	}
	return nil
}

// errorJSON is a store's failure in the --json output of any command.
type errorJSON struct {
	Error     string       `json:"error,omitempty"`
	ErrorKind failure.Kind `json:"error_kind,omitempty"`
}

func newErrorJSON(err error) errorJSON { return errorJSON{errorText(err), failure.Of(err)} }

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func writeJSON(w io.Writer, v any) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	return encoder.Encode(v)
}

// quote formats words for a command that the user may paste.
func quote(words ...string) string { return shell.Quote(words...) }

// backgroundWriter writes to a file from a dedicated goroutine, so that a full pipe or a terminal
// suspended with Ctrl-S blocks neither the lock nor the child process.
type backgroundWriter struct {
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
	// flushLimit bounds the wait for pending writes at exit. It is reached only if standard error is
	// blocked, and long enough that a loaded machine does not lose the final error message.
	flushLimit = 5 * time.Second
)

func newBackgroundWriter(file *os.File) *backgroundWriter {
	w := &backgroundWriter{file: file, queue: make(chan queuedWrite, writeQueue)}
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

func (w *backgroundWriter) Write(text []byte) (int, error) {
	select {
	case w.queue <- queuedWrite{text: bytes.Clone(text)}:
	default:
	}
	return len(text), nil
}

// Fd returns the file descriptor, so that callers can detect a terminal.
func (w *backgroundWriter) Fd() uintptr { return w.file.Fd() }

// flush waits up to flushLimit for pending writes.
func (w *backgroundWriter) flush() {
	written := make(chan struct{})
	select {
	case w.queue <- queuedWrite{written: written}:
	default:
		return
	}
	select {
	case <-written:
	case <-time.After(flushLimit):
	}
}
