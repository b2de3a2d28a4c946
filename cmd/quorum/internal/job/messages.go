//go:build unix

package job

import (
	"encoding/gob"
	"time"
)

// toParent is a message from the holder to the parent. Exactly one of its fields is set.
type toParent struct {
	Start    *start
	Validity *validity
	Finished *finished
}

// start tells the parent to start the child.
type start struct {
	Environment []string
	Before      time.Time // after this time, the lock may be lost
	Group       *group    // the child's process group, unless it is nil
	Validity    validity
}

// validity is the state of the lease. The holder sends it repeatedly.
type validity struct {
	Remaining time.Duration
	Timing    Timing
}

// finished tells the parent to exit with Code while the holder continues in the background.
type finished struct{ Code int }

// toHolder is a message from the parent to the holder. Exactly one of its fields is set.
type toHolder struct {
	Command *Process  // the child has started
	Reaped  bool      // the process ID of the child is no longer valid
	Awaited []Process // the child has exited, and these processes keep the lock
	Result  *Result   // the lock may be released
}

// Result describes how a job ended.
type Result struct {
	Code        int  // the child's exit code
	Interrupted bool // a stop signal arrived before the child and its workers had exited
}

// receive returns the messages of another process. The channel is closed when that process exits.
func receive[T any](decoder *gob.Decoder) <-chan T {
	messages := make(chan T)
	go func() { // ends with either process
		defer close(messages)
		for {
			var m T
			if decoder.Decode(&m) != nil {
				return
			}
			messages <- m
		}
	}()
	return messages
}
