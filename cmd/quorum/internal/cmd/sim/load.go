package sim

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/sim"
)

// faultLoad holds the fault rates and the time for which a job holds its lock.
type faultLoad struct {
	latency, jitter time.Duration
	loss            percentFlag
	pause           rate // a client pauses
	outage          rate // a store is down and returns without its data
	restarts        rate // a rolling restart in which each store is down for that long and loses its data
	hold            time.Duration
}

const month = 30 * 24 * time.Hour

// register adds the flags, with defaults from the "typical" load.
func (n *faultLoad) register(f *pflag.FlagSet) {
	*n = loads["typical"]
	f.DurationVar(&n.hold, "hold", n.hold, "how long a job holds its lock")
	f.Var(&n.loss, "loss", "message loss rate")
	f.DurationVar(&n.latency, "latency", n.latency, "minimum one-way latency")
	f.DurationVar(&n.jitter, "jitter", n.jitter, "maximum additional latency")
	f.Var(&n.pause, "pause", "duration and period of client pauses, such as 2s/1h; without a period, once per job")
	f.Var(&n.outage, "outage", "duration and period of each store's outages, such as 5m/30d; without a period, monthly")
	f.Var(&n.restarts, "restarts", "downtime per store and period of rolling restarts")
}

var loads = map[string]faultLoad{
	"calm": {latency: 500 * time.Microsecond, jitter: 5 * time.Millisecond, hold: 30 * time.Second, outage: rate{defaultEvery: month}, restarts: rate{defaultEvery: month}},
	"typical": {latency: 500 * time.Microsecond, jitter: 5 * time.Millisecond, hold: 30 * time.Second, loss: 1_000,
		pause: rate{duration: 2 * time.Second, every: time.Hour}, outage: rate{5 * time.Minute, month, month}, restarts: rate{10 * time.Second, month, month}},
	"hostile": {latency: 500 * time.Microsecond, jitter: 200 * time.Millisecond, hold: 30 * time.Second, loss: 20_000,
		pause: rate{duration: 5 * time.Second, every: time.Minute}, outage: rate{time.Minute, time.Hour, month}, restarts: rate{10 * time.Second, 24 * time.Hour, month}},
}

// load sets omitted flags from the named preset.
func (n *faultLoad) load(name string, given func(flag string) bool) error {
	l, ok := loads[name]
	if !ok {
		return exit.Usagef("--load: %q is not one of calm, typical, hostile", name)
	}
	for flag, use := range map[string]func(){
		"hold": func() { n.hold = l.hold }, "loss": func() { n.loss = l.loss }, "latency": func() { n.latency = l.latency },
		"jitter": func() { n.jitter = l.jitter }, "pause": func() { n.pause = l.pause }, "outage": func() { n.outage = l.outage },
		"restarts": func() { n.restarts = l.restarts },
	} {
		if !given(flag) {
			use()
		}
	}
	switch {
	case n.hold <= 0:
		return exit.Usagef("--hold %v: must be positive", n.hold)
	case n.pause.duration > time.Hour:
		return exit.Usagef("--pause %v: the duration must be at most 1h", &n.pause)
	case n.outage.duration > month || n.restarts.duration > month:
		return exit.Usagef("--outage %v and --restarts %v: the durations must be at most 30d", &n.outage, &n.restarts)
	case n.latency < 0 || n.jitter < 0 || n.latency+n.jitter > time.Minute:
		return exit.Usagef("--latency %v and --jitter %v: must not be negative, and their sum must be at most 1m", n.latency, n.jitter)
	}
	return nil
}

func (n *faultLoad) noise() sim.Noise {
	return sim.Noise{Base: n.latency, Spread: n.jitter, Loss: uint64(n.loss)}
}

// describe states the assumptions behind the results.
func (n *faultLoad) describe() string {
	text := fmt.Sprintf("Each job holds its lock for %s, and stops if only a fifth of the TTL is left.\n"+
		"One-way latency is %v to %v, and %v of messages are lost.", shortTime(n.hold), n.latency, n.latency+n.jitter, &n.loss)
	add := func(r rate, format string) {
		if r.duration > 0 {
			often := "once per job"
			if r.every > 0 {
				often = "every " + shortTime(r.every)
			}
			text += "\n" + fmt.Sprintf(format, shortTime(r.duration), often)
		}
	}
	add(n.pause, "The client pauses for %s %s.")
	add(n.outage, "Each store is down for %s %s and loses its data.")
	add(n.restarts, "A rolling restart takes each store down for %s %s and wipes its data, once the quorum can spare it.")
	return text
}
