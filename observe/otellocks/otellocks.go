// Package otellocks records OpenTelemetry spans and metrics for a Locker.
//
//	err := otellocks.Observe(locks)
package otellocks

import (
	"errors"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/quorumlock/quorum"
)

const scope = "github.com/quorumlock/quorum/observe/otellocks"

// Option configures [Observe].
type Option func(*observer)

// TracerProvider sets the provider for spans. The default is the global provider.
func TracerProvider(p trace.TracerProvider) Option {
	return func(o *observer) { o.tracer = p.Tracer(scope) }
}

// MeterProvider sets the provider for metrics. The default is the global provider.
func MeterProvider(p metric.MeterProvider) Option {
	return func(o *observer) { o.meter = p.Meter(scope) }
}

// KeyAttribute adds the attribute quorum.lock.key, set to value(key), to the acquire and hold
// metrics. Keep its cardinality low by returning the kind of lock rather than its full key.
func KeyAttribute(value func(key string) string) Option { return func(o *observer) { o.key = value } }

// Observe instruments a Locker. Call it before acquiring the first lock.
//
// The span "acquire lock" covers the wait and has an event for each store's vote. The span "hold
// lock" covers the time for which the lock is held. Both are children of the span in the context
// passed to Acquire, and are recorded when they end.
//
// The metrics are:
//
//   - quorum.lock.acquire.duration and quorum.lock.hold.duration: histograms in seconds; error.type
//     is why a lock was not acquired ([quorum.Event.Result]) or was lost ([quorum.LossReason])
//   - quorum.lock.renewals: with error.type if the renewal failed
//   - quorum.lock.count: locks that this process currently holds
//   - quorum.store.errors: calls without a definite response, by quorum.store.name
//   - quorum.store.spare: how many more stores may fail, or negative if the quorum is unavailable;
//     each collection queries the stores. Each open Locker has its own value, with quorum.locker.id,
//     which numbers the calls of Observe in the process, and quorum.store.names
func Observe(locks *quorum.Locker, options ...Option) error {
	o := &observer{tracer: otel.Tracer(scope), meter: otel.Meter(scope)}
	for _, option := range options {
		if option != nil {
			option(o)
		}
	}
	var errs [5]error
	buckets := metric.WithExplicitBucketBoundaries(.001, .005, .01, .05, .1, .5, 1, 5, 10, 30, 60, 300, 900, 3600, 21600, 86400)
	o.acquire, errs[0] = o.meter.Float64Histogram("quorum.lock.acquire.duration", metric.WithUnit("s"), buckets,
		metric.WithDescription("Duration of lock acquisitions."))
	o.hold, errs[1] = o.meter.Float64Histogram("quorum.lock.hold.duration", metric.WithUnit("s"), buckets,
		metric.WithDescription("Duration for which locks were held."))
	o.renewals, errs[2] = o.meter.Int64Counter("quorum.lock.renewals", metric.WithUnit("{renewal}"),
		metric.WithDescription("Renewals of held locks."))
	o.held, errs[3] = o.meter.Int64UpDownCounter("quorum.lock.count", metric.WithUnit("{lock}"),
		metric.WithDescription("Number of locks that this process holds."))
	o.storeErrors, errs[4] = o.meter.Int64Counter("quorum.store.errors", metric.WithUnit("{error}"),
		metric.WithDescription("Store calls without a definite response."))
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	if err := observeSpare(o.meter, locks); err != nil {
		return err
	}
	locks.Observe(o.observe)
	return nil
}

// observer turns events into spans and metrics.
type observer struct {
	tracer        trace.Tracer
	meter         metric.Meter
	key           func(string) string // nil without KeyAttribute
	acquire, hold metric.Float64Histogram
	renewals      metric.Int64Counter
	held          metric.Int64UpDownCounter
	storeErrors   metric.Int64Counter
}

func (o *observer) observe(e quorum.Event) {
	switch e.Kind {
	case quorum.EventAcquired, quorum.EventFailed:
		problem := ""
		if e.Err != nil {
			problem = e.Result()
		} else {
			o.held.Add(e.Context, 1)
		}
		o.acquire.Record(e.Context, e.Took.Seconds(), o.attributes(e, problem))
		o.span(e, "acquire lock", problem)
	case quorum.EventRenewed:
		o.renewals.Add(e.Context, 1)
	case quorum.EventRenewFailed:
		o.renewals.Add(e.Context, 1, metric.WithAttributes(errorType(e.Result())))
	case quorum.EventStoreFailed, quorum.EventStoreRecovered:
		o.storeErrors.Add(e.Context, int64(e.Failures), metric.WithAttributes(storeName(e.Store)))
	}
	if e.Ended {
		problem := ""
		if lost, ok := errors.AsType[*quorum.LostError](e.Err); ok {
			problem = lost.Reason.String()
		}
		o.held.Add(e.Context, -1)
		o.hold.Record(e.Context, e.Took.Seconds(), o.attributes(e, problem))
		o.span(e, "hold lock", problem)
	}
}

// attributes returns the metric attributes for an event.
func (o *observer) attributes(e quorum.Event, problem string) metric.MeasurementOption {
	var all []attribute.KeyValue
	if problem != "" {
		all = append(all, errorType(problem))
	}
	if o.key != nil {
		all = append(all, attribute.String("quorum.lock.key", o.key(e.Key)))
	}
	return metric.WithAttributes(all...)
}

// span records a span from the start of the event's operation until now.
func (o *observer) span(e quorum.Event, name, problem string) {
	end := time.Now()
	attributes := []attribute.KeyValue{attribute.String("quorum.lock.key", e.Key)}
	if e.Token != 0 {
		attributes = append(attributes, attribute.Int64("quorum.lock.token", e.Token))
	}
	if e.Label != "" {
		attributes = append(attributes, attribute.String("quorum.lock.holder", e.Label))
	}
	_, span := o.tracer.Start(e.Context, name, trace.WithTimestamp(end.Add(-e.Took)), trace.WithAttributes(attributes...))
	for _, v := range e.Votes {
		vote := []attribute.KeyValue{
			storeName(v.Store), attribute.String("quorum.vote.outcome", v.Outcome.String()),
			attribute.Float64("quorum.vote.duration", v.Took.Seconds()),
		}
		if v.Err != nil {
			vote = append(vote, attribute.String("quorum.vote.error", v.Err.Error()))
		}
		span.AddEvent("vote", trace.WithTimestamp(end), trace.WithAttributes(vote...))
	}
	if problem != "" {
		span.SetAttributes(errorType(problem))
	}
	switch problem {
	case "", "held", "cancelled", "closed": // expected outcomes, not errors
	default:
		span.SetStatus(codes.Error, e.Err.Error())
	}
	span.End(trace.WithTimestamp(end))
}

func errorType(problem string) attribute.KeyValue { return attribute.String("error.type", problem) }

func storeName(name string) attribute.KeyValue { return attribute.String("quorum.store.name", name) }
