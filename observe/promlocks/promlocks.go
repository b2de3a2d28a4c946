// Package promlocks exports a Locker's metrics to Prometheus. The monitoring directory contains a
// Grafana dashboard and alert rules.
//
//	prometheus.MustRegister(promlocks.New(locks))
package promlocks

import (
	"context"
	"errors"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorumlock/quorum"
)

// Collector is a [prometheus.Collector] for a Locker's metrics:
//
//   - quorum_locks_held: locks that this process currently holds
//   - quorum_lock_acquisitions_total, by result; see [quorum.Event.Result]
//   - quorum_lock_wait_seconds, quorum_lock_hold_seconds: histograms of wait and hold times
//   - quorum_lock_renewals_total, by result: "renewed" or "renewal failed"
//   - quorum_lock_losses_total, by reason; see [quorum.LossReason]
//   - quorum_store_errors_total, by store: calls without a definite response
//   - quorum_store_up, by store: 1 if it responds, votes and accepts writes
//   - quorum_stores_spare: how many more stores may fail, or negative if the quorum is unavailable
//
// Each scrape computes the last two with [quorum.Locker.Inspect].
type Collector struct {
	locks *quorum.Locker
	label func(key string) string // nil without KeyLabel

	held                   prometheus.Gauge
	acquisitions, renewals *prometheus.CounterVec
	losses, storeErrors    *prometheus.CounterVec
	wait, hold             *prometheus.HistogramVec
	up, spare              *prometheus.Desc
}

// Option configures a [Collector].
type Option func(*Collector)

// KeyLabel adds the label "key", set to label(key), to the acquisition, wait and hold metrics.
// Each value creates a series, so return the kind of lock rather than its full key.
func KeyLabel(label func(key string) string) Option {
	return func(c *Collector) { c.label = label }
}

// New returns a collector for a Locker. Call it before acquiring the first lock. To register
// several Lockers, give each a distinct label with [prometheus.WrapRegistererWith].
func New(locks *quorum.Locker, options ...Option) *Collector {
	c := &Collector{locks: locks}
	for _, o := range options {
		if o != nil {
			o(c)
		}
	}
	var key []string
	if c.label != nil {
		key = []string{"key"}
	}
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	histogram := func(name, help string, buckets ...float64) *prometheus.HistogramVec {
		return prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: buckets}, key)
	}
	c.held = prometheus.NewGauge(prometheus.GaugeOpts{Name: "quorum_locks_held", Help: "Number of locks that this process holds."})
	c.acquisitions = counter("quorum_lock_acquisitions_total", "Completed lock acquisitions, by result.", append(key, "result")...)
	c.renewals = counter("quorum_lock_renewals_total", "Renewals of held locks, by result.", "result")
	c.losses = counter("quorum_lock_losses_total", "Lost locks, by reason.", "reason")
	c.storeErrors = counter("quorum_store_errors_total", "Store calls without a definite response.", "store")
	c.wait = histogram("quorum_lock_wait_seconds", "Wait time of successful lock acquisitions.",
		.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300)
	c.hold = histogram("quorum_lock_hold_seconds", "Duration for which locks were held.", .01, .1, .5, 1, 5, 15, 60, 300, 900, 3600, 21600, 86400)
	c.up = prometheus.NewDesc("quorum_store_up", "Whether a store responds, votes and accepts writes.", []string{"store"}, nil)
	c.spare = prometheus.NewDesc("quorum_stores_spare", "Number of further store failures that the quorum tolerates; negative if the quorum is unavailable.", nil, nil)
	c.begin()
	locks.Observe(c.observe)
	return c
}

// begin initializes the series that alerts use to 0, because Prometheus detects no increase in a
// series that starts at 1.
func (c *Collector) begin() {
	for r := quorum.LostExpired; r <= quorum.LostHeartbeat; r++ {
		c.losses.WithLabelValues(r.String())
	}
	for _, k := range []quorum.EventKind{quorum.EventRenewed, quorum.EventRenewFailed} {
		c.renewals.WithLabelValues(k.String())
	}
	if c.label != nil {
		return // no key is known yet, so the alert rule looks for new series
	}
	for _, err := range []error{nil, quorum.ErrHeld, quorum.ErrNoQuorum, quorum.ErrExpired, quorum.ErrMismatch, errors.New("other")} {
		c.acquisitions.WithLabelValues(quorum.Event{Err: err}.Result())
	}
}

func (c *Collector) observe(e quorum.Event) {
	var key []string
	if c.label != nil && e.Key != "" {
		key = []string{strings.ToValidUTF8(c.label(e.Key), "?")} // Prometheus requires UTF-8, and label may split a rune
	}
	switch e.Kind {
	case quorum.EventAcquired:
		c.held.Inc()
		c.wait.WithLabelValues(key...).Observe(e.Took.Seconds())
		c.acquisitions.WithLabelValues(append(key, e.Result())...).Inc()
	case quorum.EventFailed:
		c.acquisitions.WithLabelValues(append(key, e.Result())...).Inc()
	case quorum.EventRenewed, quorum.EventRenewFailed:
		c.renewals.WithLabelValues(e.Kind.String()).Inc()
	case quorum.EventStoreFailed, quorum.EventStoreRecovered:
		c.storeErrors.WithLabelValues(e.Store).Add(float64(e.Failures))
	}
	if e.Ended {
		c.held.Dec()
		c.hold.WithLabelValues(key...).Observe(e.Took.Seconds())
		if lost, ok := errors.AsType[*quorum.LostError](e.Err); ok {
			c.losses.WithLabelValues(lost.Reason.String()).Inc()
		}
	}
}

func (c *Collector) metrics() []prometheus.Collector {
	return []prometheus.Collector{c.held, c.acquisitions, c.renewals, c.losses, c.storeErrors, c.wait, c.hold}
}

// Describe implements [prometheus.Collector].
func (c *Collector) Describe(ch chan<- *prometheus.Desc) {
	for _, m := range c.metrics() {
		m.Describe(ch)
	}
	ch <- c.up
	ch <- c.spare
}

// Collect implements [prometheus.Collector]. It omits the stores' health once the Locker is closed.
func (c *Collector) Collect(ch chan<- prometheus.Metric) {
	health, err := c.locks.Inspect(context.Background(), "health") // any key; the Locker applies a timeout
	if err == nil && !isClosed(c.locks) {
		for _, s := range health.Stores {
			up := 0.0
			if (s.Err == nil || lacksInspector(s.Err)) && s.State.QuarantineLeft == 0 { // as in Spare
				up = 1
			}
			c.storeErrors.WithLabelValues(s.Name) // initializes the series, as in begin
			ch <- prometheus.MustNewConstMetric(c.up, prometheus.GaugeValue, up, s.Name)
		}
		ch <- prometheus.MustNewConstMetric(c.spare, prometheus.GaugeValue, float64(health.Spare))
	}
	for _, m := range c.metrics() {
		m.Collect(ch)
	}
}

// lacksInspector reports whether err means only that a store cannot be inspected. A server that is
// rejected as unsafe also matches ErrUnsupported, but as an undelivered request.
func lacksInspector(err error) bool {
	return errors.Is(err, quorum.ErrUnsupported) && quorum.OutcomeOf(err) != quorum.OutcomeUndelivered &&
		!errors.Is(err, quorum.ErrNotWritable)
}

// isClosed reports whether locks is closed. Inspect would report its stores as unavailable, whereas
// a watch of an invalid key returns without contacting them.
func isClosed(locks *quorum.Locker) bool {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return errors.Is(locks.WatchLeader(ctx, "", func(string) {}), quorum.ErrClosed)
}
