package simpage

import (
	"testing"
	"time"

	"github.com/quorumlock/quorum/internal/sim"
)

func TestBarsContinueAfterTheFaultsStop(t *testing.T) {
	trace := &sim.Trace{Config: sim.Config{Clients: 1, Duration: time.Second}, Events: []sim.Event{
		{What: sim.Asks, Lease: 1}, {What: sim.Fails, Lease: 1, At: 3 * time.Second},
	}}
	if _, waits := leaseBars(trace); waits[0][0].to != 3*time.Second {
		t.Errorf("the wait ends at %v, want 3s", waits[0][0].to)
	}
}
