package session

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
)

// TerminationSignals cancel the wait for a lock.
var TerminationSignals = []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT}

// CatchSignals catches TerminationSignals and others. It is called before a lock is acquired, so that
// these signals cannot terminate quorum while it holds one. Signals ignored at startup, as under
// nohup or & in a script, remain ignored here and in the child process.
func CatchSignals(others ...os.Signal) <-chan os.Signal {
	caught := make(chan os.Signal, 64)
	for _, sig := range append(slices.Clone(TerminationSignals), others...) {
		if !signal.Ignored(sig) {
			signal.Notify(caught, sig)
		}
	}
	// A closed stderr must not terminate quorum either. SIGPIPE is caught rather than ignored,
	// because the child process would inherit an ignored signal.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	return caught
}

// pendingTermination returns the first pending signal that is in TerminationSignals, or nil.
func pendingTermination(signals <-chan os.Signal) os.Signal {
	for {
		select {
		case sig := <-signals:
			if slices.Contains(TerminationSignals, sig) {
				return sig
			}
		default:
			return nil
		}
	}
}
