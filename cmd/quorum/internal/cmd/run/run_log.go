//go:build unix

package run

import (
	"io"
	"sync"

	"github.com/quorumlock/quorum/cmd/quorum/internal/layout"
)

// eventLog is the file of --log. It warns about the first failed write, because package slog
// discards such errors.
type eventLog struct {
	file, stderr io.Writer
	warned       sync.Once
}

func (l *eventLog) Write(record []byte) (int, error) {
	n, err := l.file.Write(record)
	if err != nil {
		l.warned.Do(func() {
			layout.Message(l.stderr, "warning: --log: %v; the lock is not affected, but quorum check will miss events of this run", err)
		})
	}
	return n, err
}
