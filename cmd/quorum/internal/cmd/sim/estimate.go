package sim

import (
	"math"
	"slices"
	"time"

	"github.com/quorumlock/quorum/clock"
	"github.com/quorumlock/quorum/cmd/quorum/internal/exit"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/sim"
)

// setup is a row of the table.
type setup struct {
	sim.Config
	strategy string
	redlock  bool
}

// faultCombination is a combination of faults during a job, weighted by its probability.
type faultCombination struct {
	outages  int  // stores with an outage
	restarts bool // all stores restart
	pauses   bool
	weight   float64 // the probability
}

const (
	acquireWait = 30 * time.Second // how long a job waits for its lock
	negligible  = 1e-9             // less likely combinations are ignored
	maxJobTTLs  = 40               // the maximum simulated length of a job, in TTLs
	maxRepeats  = 10_000           // the most renewals, or faults of one kind, in a job; each takes memory
)

// job holds the parameters for simulating one job.
type job struct {
	*faultLoad
	setup
	hold   time.Duration // the simulated hold time; losses are scaled up for longer jobs
	before time.Duration // the quarantine of a restarted store
	during time.Duration // the maximum duration of the job
}

func newJob(n *faultLoad, row setup) *job {
	j := &job{faultLoad: new(*n), setup: row, hold: min(n.hold, maxJobTTLs*row.TTL), before: row.MaxTTL}
	j.during = j.hold + acquireWait + n.pause.duration
	if j.pause.every == 0 {
		j.pause.every = n.hold
	}
	return j
}

// check rejects rates that cannot be simulated.
func (j *job) check() error {
	switch {
	case j.hold/j.RenewEvery > maxRepeats:
		return exit.Usagef("--renew-every %v: a job would renew more than %d times; use a longer interval", j.RenewEvery, maxRepeats)
	case j.pause.duration > 0 && j.hold/j.pause.every > maxRepeats:
		return exit.Usagef("--pause %v: a job would pause more than %d times; use a longer period", &j.pause, maxRepeats)
	case j.outage.duration > 0 && j.during/j.outage.every > maxRepeats:
		return exit.Usagef("--outage %v: a job would see more than %d outages; use a longer period", &j.outage, maxRepeats)
	case j.restarts.duration > 0 && j.restarts.every < j.rolling():
		return exit.Usagef("--restarts %v: a rolling restart of %s can take %s; use a longer period", &j.restarts, j.name(), shortTime(j.rolling()))
	}
	return nil
}

// faultCombinations returns all fault combinations with their exact probabilities. Store outages are
// independent, and one that started before the job counts until the store votes again.
func (j *job) faultCombinations() []faultCombination {
	var out []faultCombination
	p := j.outage.within(j.outage.duration + j.before + j.during)
	restarts := j.restarts.within(j.rolling() + j.before + j.during)
	pauses := j.pause.within(j.hold)
	for outages := range j.Stores + 1 {
		some := choose(j.Stores, outages) * math.Pow(p, float64(outages)) * math.Pow(1-p, float64(j.Stores-outages))
		for i, weight := range [...]float64{
			some * (1 - restarts) * (1 - pauses), some * (1 - restarts) * pauses, some * restarts * (1 - pauses), some * restarts * pauses,
		} {
			if weight > negligible {
				out = append(out, faultCombination{outages: outages, restarts: i >= 2, pauses: i%2 == 1, weight: weight})
			}
		}
	}
	return out
}

// recovery returns how long after a store's return quorum status --spare counts it again: the quarantine
// must end, and renewals must add the held locks back.
func (j *job) recovery() time.Duration { return j.MaxTTL + j.TTL }

// rolling returns the longest time that it takes to restart all stores, unless one has an outage.
func (j *job) rolling() time.Duration {
	return time.Duration(j.Stores) * (j.restarts.duration + j.recovery())
}

// absence is a period in which a store is down or recovering.
type absence struct {
	store    int
	from, to time.Duration
}

// awaitSpare returns the first time from at on which the quorum tolerates one more failure. If it never
// does, as with a single store, waiting would gain nothing.
func (j *job) awaitSpare(at time.Duration, absences []absence) time.Duration {
	spare := j.Stores - j.Rule.Need()
	for spare > 0 {
		absent, nextReturn := core.Mask(0), time.Duration(math.MaxInt64)
		for _, a := range absences {
			if a.from <= at && at < a.to {
				absent, nextReturn = absent.With(a.store), min(nextReturn, a.to)
			}
		}
		if absent.Len() < spare {
			break
		}
		at = nextReturn
	}
	return at
}

// choose returns the number of ways to choose k of n.
func choose(n, k int) float64 {
	ways := 1.0
	for i := range k {
		ways *= float64(n-i) / float64(i+1)
	}
	return ways
}

// plan samples the times at which the faults of f occur.
func (j *job) plan(f faultCombination, c sim.Choices) sim.Plan {
	p := sim.Plan{Noise: j.noise()}
	var absences []absence
	down := func(store int, from, duration time.Duration) {
		absences = append(absences, absence{store, from, from + duration + j.recovery()})
		if to := from + duration; to > 0 {
			p.Faults = append(p.Faults, sim.Fault{Kind: sim.Forget, At: max(from, 0), For: to - max(from, 0), Stores: core.Mask(0).With(store)})
		}
	}
	stores := make([]int, j.Stores)
	for i := range stores { // a random order
		k := int(c.Choose(sim.OfPlan, uint64(i+1)))
		stores[i], stores[k] = stores[k], i
	}
	for _, i := range stores[:f.outages] {
		for _, at := range j.outage.startTimes(c, j.outage.duration+j.before+j.during) {
			down(i, at-j.outage.duration, j.outage.duration)
		}
	}
	if f.restarts {
		for _, at := range j.restarts.startTimes(c, j.rolling()+j.before+j.during) {
			at -= j.rolling()
			for i := range j.Stores {
				at = j.awaitSpare(at, absences)
				down(i, at, j.restarts.duration)
				at += j.restarts.duration
			}
		}
	}
	if f.pauses {
		for _, at := range j.pause.startTimes(c, j.hold) {
			p.Faults = append(p.Faults, sim.Fault{Kind: sim.Pause, At: j.before + at, For: j.pause.duration, Clients: []int{0}})
		}
	}
	return p
}

// outcome holds the probabilities of the ways in which a job can fail.
type outcome struct {
	lost        float64 // the lock was lost before the job finished
	unavailable float64 // a free lock could not be acquired within acquireWait
	overlap     float64 // another client held the lock at the same time
	stale       float64 // a write of the job arrived after a write of a later holder

	ttlTooShort bool // a pause at the worst moment ends the lease, even if no sampled run shows that
	// The variances of the estimates, which measure their sampling noise.
	lostVariance, unavailableVariance float64
}

// sample accumulates the results of runs.
type sample struct{ n, sum, squares float64 }

func (s *sample) add(x float64) { s.n, s.sum, s.squares = s.n+1, s.sum+x, s.squares+x*x }

func (s *sample) mean() float64 { return s.sum / s.n }

// variance returns the variance of the mean. It needs at least two results.
func (s *sample) variance() float64 { return max(s.squares-s.sum*s.mean(), 0) / (s.n - 1) / s.n }

// estimate estimates the outcome from n jobs per fault combination, or fewer for rare ones, weighted
// by probability.
func (j *job) estimate(n int, seed uint64) (total outcome) {
	for i, f := range j.faultCombinations() {
		runs := max(int(float64(n)*min(1, f.weight*1e4)), 20) // combinations more likely than 1e-4 get all n runs
		contended := runs
		if !j.redlock || (f.outages == 0 && !f.restarts) {
			contended = max(runs/10, 20) // a few runs suffice if the lock is safe or no data is lost
		}
		var lost, unavailable sample
		var overlaps, stale float64
		for r := range runs {
			choices := sim.Seeded(seed + uint64(i)<<32 + uint64(r))
			o := j.run(f, choices, r%2 == 1)
			lost.add(o.lost)
			unavailable.add(o.unavailable)
			if r < contended {
				o = j.runWithContender(f, choices)
				overlaps, stale = overlaps+o.overlap, stale+o.stale
			}
		}
		total.lost += f.weight * lost.mean()
		total.lostVariance += f.weight * f.weight * lost.variance()
		total.unavailable += f.weight * unavailable.mean()
		total.unavailableVariance += f.weight * f.weight * unavailable.variance()
		total.overlap += f.weight * overlaps / float64(contended)
		total.stale += f.weight * stale / float64(contended)
	}
	if parts := float64(j.faultLoad.hold) / float64(j.hold); parts > 1 {
		slope := parts * math.Pow(1-min(total.lost, 1), parts-1) // of the scaling below
		total.lostVariance *= slope * slope
		for _, p := range []*float64{&total.lost, &total.overlap, &total.stale} {
			*p = -math.Expm1(parts * math.Log1p(-min(*p, 1-1e-12)))
		}
	}
	return total
}

// run simulates one job. With biased, which every second run uses, message loss is oversampled.
func (j *job) run(f faultCombination, c sim.Choices, biased bool) (o outcome) {
	plan := j.plan(f, c)
	t := &importanceSampler{Choices: c, loss: float64(j.loss) / million, length: j.TTL, chosen: -1}
	for _, fault := range plan.Faults { // message loss does the most harm during other faults
		if at := fault.At - j.before; at >= 0 && at < j.hold {
			t.add(j.before + at/j.RenewEvery*j.RenewEvery)
		}
	}
	if t.starts == nil {
		for at := time.Duration(0); at < j.hold; at += j.RenewEvery {
			t.add(j.before + at)
		}
	}
	if biased {
		t.chosen = int(c.Choose(sim.OfPlan, uint64(len(t.starts))))
	}
	var w *sim.Simulation
	got, lost := false, false
	w = j.simulation(plan, t, 1, func(c *sim.Client) {
		c.Acquire(sim.Request{Wait: acquireWait, Order: j.Order}, func(l *sim.Lease, n core.Notice) {
			switch n.Kind {
			case core.NoticeAcquired:
				got = true
				c.After(j.hold, l.Release)
			case core.NoticeLost:
				lost = true
				w.Stop()
			case core.NoticeFailed, core.NoticeReleased:
				w.Stop()
			}
		})
	})
	t.now = w.Now
	w.Run()
	if lost {
		o.lost = t.weight()
	}
	if !got {
		o.unavailable = t.weight()
	}
	return o
}

// runWithContender simulates one job with a persistent contender, which writes whenever it gets the
// lock. The outcome says whether both held the lock simultaneously, and whether a write was stale.
func (j *job) runWithContender(f faultCombination, c sim.Choices) (o outcome) {
	var w *sim.Simulation
	w = j.simulation(j.plan(f, c), c, 2, func(c *sim.Client) {
		if c.ID() == 0 {
			c.Acquire(sim.Request{Wait: acquireWait, Order: j.Order}, func(l *sim.Lease, n core.Notice) {
				switch n.Kind {
				case core.NoticeAcquired:
					c.After(j.hold, l.Release)
					j.keepWriting(c, l, c.Now().Add(j.hold))
				case core.NoticeFailed:
					w.Stop()
				case core.NoticeLost, core.NoticeReleased:
					c.After(j.writeInterval()+j.latency+j.jitter+time.Millisecond, w.Stop) // the last write has arrived by then
				}
			})
			return
		}
		var try func()
		try = func() {
			c.Acquire(sim.Request{Order: j.Order}, func(l *sim.Lease, n core.Notice) {
				if n.Kind == core.NoticeAcquired {
					l.Write(false)
					l.Release()
				}
			})
			c.After(j.TTL/10, try)
		}
		c.After(j.TTL/10, try)
	})
	report := w.Run()
	if slices.ContainsFunc(report.Violations, func(v sim.Violation) bool { return v.Checker == sim.Exclusion }) {
		o.overlap = 1
	}
	if report.Stale > 0 {
		o.stale = 1
	}
	return o
}

// writeInterval returns the time that a job needs to prepare one write.
func (j *job) writeInterval() time.Duration { return max(min(j.TTL, j.hold)/10, time.Millisecond) }

// keepWriting makes a careful holder write until end. The holder starts a write only if its lease
// would outlast the preparation, but it can be paused after that check.
func (j *job) keepWriting(c *sim.Client, l *sim.Lease, end clock.Instant) {
	interval := j.writeInterval()
	if l.Remaining() == 0 || c.Now().Add(interval) >= end {
		return
	}
	checked := l.Remaining() > interval
	c.After(interval, func() {
		if checked {
			l.Write(true)
		}
		j.keepWriting(c, l, end)
	})
}

// simulation returns the simulation for a job. The clients start after a lead-in period for the
// stores.
func (j *job) simulation(plan sim.Plan, c sim.Choices, clients int, program func(*sim.Client)) *sim.Simulation {
	cfg := j.Config
	cfg.Plan = plan
	cfg.Clients = clients
	cfg.Keys = 1
	cfg.Open = true
	cfg.Duration = j.before + j.during
	cfg.Program = func(c *sim.Client) { c.After(j.before, func() { program(c) }) }
	return sim.NewWorld(cfg, c)
}

// importanceSampler implements importance sampling: it raises the message loss rate during one
// interval of a job and tracks the run's weight. This exposes failures that require several
// consecutive losses while preserving their true probability.
//
// Half of the runs are biased, in a random interval. The weight is the probability of the run's
// draws divided by their probability under this mixture, so it is at most 2.
type importanceSampler struct {
	sim.Choices
	now    func() time.Duration
	loss   float64         // the probability that a message is lost
	length time.Duration   // the length of an interval
	starts []time.Duration // the start of each interval; intervals may overlap
	ratios []float64       // per interval, the likelihood ratio of the draws so far if it is chosen
	chosen int             // the interval with increased loss, or -1
}

// biasedLoss is the message loss rate in the chosen interval.
const biasedLoss = 0.3

const million = 1_000_000

// add adds a candidate interval.
func (t *importanceSampler) add(begin time.Duration) {
	t.starts, t.ratios = append(t.starts, begin), append(t.ratios, 1)
}

// Choose implements [sim.Choices]. The simulator draws a number below one million for each
// message, and drops the message if the number is in the top range.
func (t *importanceSampler) Choose(about sim.Topic, n uint64) uint64 {
	x := t.Choices.Choose(about, n)
	decidesLoss := about == sim.OfNetwork && n == million
	needsNoBias := t.loss == 0 || t.loss >= biasedLoss // losses are impossible, or already frequent enough
	if !decidesLoss || needsNoBias || t.now == nil {
		return x
	}
	now, u := t.now(), float64(x)/million
	if t.chosen >= 0 && t.within(t.chosen, now) { // raise the probability of the top range to biasedLoss
		if u >= 1-biasedLoss {
			u = 1 - (1-u)*t.loss/biasedLoss
		} else {
			u *= (1 - t.loss) / (1 - biasedLoss)
		}
	}
	ratio := (1 - biasedLoss) / (1 - t.loss)
	if u >= 1-t.loss {
		ratio = biasedLoss / t.loss
	}
	for i := range t.starts {
		if t.within(i, now) {
			t.ratios[i] *= ratio
		}
	}
	return min(uint64(u*million), million-1)
}

func (t *importanceSampler) within(i int, at time.Duration) bool {
	return at >= t.starts[i] && at < t.starts[i]+t.length
}

// weight returns the run's importance weight.
func (t *importanceSampler) weight() float64 {
	sum := 0.0
	for _, x := range t.ratios {
		sum += x
	}
	return 2 / (1 + sum/float64(len(t.ratios)))
}
