package telemetry

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// logEvery is the minimum interval between records on one topic. It is slightly below the 10 s
	// interval at which waiters report, so that their records are never suppressed.
	logEvery = 9 * time.Second
	// Once a wait has lasted for backOffAfter, the interval between its records doubles up to maxLogEvery.
	backOffAfter, maxLogEvery = time.Minute, time.Hour
	// logWriteTimeout is how long writing a record may delay a lock.
	logWriteTimeout = 100 * time.Millisecond
	// maxPendingRecords is the maximum number of records that wait for the handler.
	maxPendingRecords = 16
)

// Log keeps logging from delaying locks or flooding the output. A handler that blocks, for example on a full pipe, delays
// its caller by at most logWriteTimeout. If an outage causes the same warning for a thousand keys, all but the first are
// demoted to debug level.
type Log struct {
	handler slog.Handler
	pending chan struct{} // semaphore for pending records
	missed  atomic.Int64  // records dropped since the last write

	mu     sync.Mutex
	swept  time.Time // when old entries of recent were last deleted
	recent map[logTopic]lastRecord
}

// NewLog returns a Log that writes to handler.
func NewLog(handler slog.Handler) *Log {
	return &Log{handler: handler, pending: make(chan struct{}, maxPendingRecords), recent: map[logTopic]lastRecord{}}
}

// logTopic is the unit of rate limiting; see logEvery.
type logTopic struct {
	message string
	key     string // empty in warnings: an outage concerns all keys
}

// lastRecord is when a topic was last written, and until when that can demote another record.
type lastRecord struct{ at, until time.Time }

// NewRecord returns a record about a key, or false if the handler would discard it. A message that
// repeats within logEvery is logged at debug level instead. An info message counts as a repeat only
// for the same key; a warning counts as a repeat for any key. Messages without a key always keep
// their level.
//
// waited is the duration of the wait that the message reports, or 0. A long wait has more repeats demoted.
func (l *Log) NewRecord(ctx context.Context, level slog.Level, message, key string, waited time.Duration) (slog.Record, bool) {
	if !l.handler.Enabled(ctx, level) {
		return slog.Record{}, false
	}
	now := time.Now()
	if key != "" && (level == slog.LevelInfo || level == slog.LevelWarn) {
		topic := logTopic{message: message}
		if level == slog.LevelInfo {
			topic.key = key
		}
		if !l.first(now, topic, waited) {
			level = slog.LevelDebug
			if !l.handler.Enabled(ctx, level) {
				return slog.Record{}, false
			}
		}
	}
	return slog.NewRecord(now, level, message, 0), true
}

// first reports whether the topic has not been logged within logEvery, or in the second half of a long wait.
func (l *Log) first(now time.Time, topic logTopic, waited time.Duration) bool {
	quiet := logEvery
	if waited >= backOffAfter {
		quiet = min(waited/2, maxLogEvery)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.swept) >= logEvery {
		l.swept = now
		maps.DeleteFunc(l.recent, func(_ logTopic, r lastRecord) bool { return !now.Before(r.until) })
	}
	last, ok := l.recent[topic]
	if ok && now.Sub(last.at) < quiet {
		return false
	}
	l.recent[topic] = lastRecord{now, now.Add(min(max(waited, logEvery), maxLogEvery))}
	return true
}

// Write returns once the record is written or logWriteTimeout has passed. Locks must be renewed even
// if the program's output is blocked.
func (l *Log) Write(ctx context.Context, r slog.Record) {
	timeout := time.NewTimer(logWriteTimeout)
	defer timeout.Stop()
	select {
	case l.pending <- struct{}{}:
	case <-timeout.C:
		l.missed.Add(1)
		return
	}
	if missed := l.missed.Swap(0); missed > 0 {
		r.AddAttrs(slog.Int64("missed", missed))
	}
	written := make(chan struct{})
	go func() { // ends when the handler returns
		defer close(written)
		_ = l.handler.Handle(ctx, r) // there is nowhere to report this error
		<-l.pending
	}()
	select {
	case <-written:
	case <-timeout.C:
	}
}
