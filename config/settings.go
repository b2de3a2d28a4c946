package config

import (
	"fmt"
	"maps"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// Settings holds the effective settings of one resource.
type Settings struct {
	stores    []string
	storesErr error // why the stores could not be determined
	strategy  quorum.Strategy

	newStores   []string // the new set during a membership change; see Next
	newStrategy quorum.Strategy
	newMaxTTL   time.Duration

	ttl, maxTTL, renewEvery, wait, callLimit, releaseLimit, maxHold, minHold time.Duration
	minBackoff, maxBackoff, expiring, margin, heartbeat, driftFixed          time.Duration
	driftRate                                                                float64
	order                                                                    quorum.Order
	failOnOutage, noRenew, cluster, shared, preferred                        bool
	label                                                                    string
	inFlight                                                                 int

	from map[string]string // the source of each setting that is not a default

	sources map[string]machinestores.Source // the file of each setting that comes from one

	suspicion string   // the warning about the name of this resource, if any
	warnings  []string // the suspicions about all resources, shared among them
}

// newSettings returns the defaults, which are those of package quorum.
func newSettings() *Settings {
	return &Settings{
		strategy:     quorum.Consensus(),
		ttl:          core.DefaultTTL,
		maxTTL:       core.DefaultMaxTTL,
		order:        quorum.Order(core.DefaultOrder),
		minBackoff:   core.DefaultBackoffMin,
		maxBackoff:   core.DefaultBackoffMax,
		releaseLimit: core.DefaultReleaseLimit,
		inFlight:     core.DefaultInFlight,
		driftRate:    core.DefaultDriftRate,
		driftFixed:   core.DefaultDriftFixed(runtime.GOOS),
		from:         map[string]string{},
		sources:      map[string]machinestores.Source{},
	}
}

// fields maps each setting name to a function that returns a pointer to its value.
var fields = map[string]func(*Settings) any{
	"stores":         func(s *Settings) any { return &s.stores },
	"strategy":       func(s *Settings) any { return &s.strategy },
	"new_stores":     func(s *Settings) any { return &s.newStores },
	"new_strategy":   func(s *Settings) any { return &s.newStrategy },
	"new_max_ttl":    func(s *Settings) any { return &s.newMaxTTL },
	"order":          func(s *Settings) any { return &s.order },
	"ttl":            func(s *Settings) any { return &s.ttl },
	"max_ttl":        func(s *Settings) any { return &s.maxTTL },
	"renew_every":    func(s *Settings) any { return &s.renewEvery },
	"no_renew":       func(s *Settings) any { return &s.noRenew },
	"wait":           func(s *Settings) any { return &s.wait },
	"min_backoff":    func(s *Settings) any { return &s.minBackoff },
	"max_backoff":    func(s *Settings) any { return &s.maxBackoff },
	"call_limit":     func(s *Settings) any { return &s.callLimit },
	"release_limit":  func(s *Settings) any { return &s.releaseLimit },
	"max_hold":       func(s *Settings) any { return &s.maxHold },
	"min_hold":       func(s *Settings) any { return &s.minHold },
	"expiring":       func(s *Settings) any { return &s.expiring },
	"margin":         func(s *Settings) any { return &s.margin },
	"heartbeat":      func(s *Settings) any { return &s.heartbeat },
	"drift_rate":     func(s *Settings) any { return &s.driftRate },
	"drift_fixed":    func(s *Settings) any { return &s.driftFixed },
	"fail_on_outage": func(s *Settings) any { return &s.failOnOutage },
	"in_flight":      func(s *Settings) any { return &s.inFlight },
	"cluster":        func(s *Settings) any { return &s.cluster },
	"shared":         func(s *Settings) any { return &s.shared },
	"preferred":      func(s *Settings) any { return &s.preferred },
	"label":          func(s *Settings) any { return &s.label },
}

// fieldNamed returns the canonical name of a setting, such as max_ttl for max-ttl or maxTTL, or ""
// if it is unknown.
func fieldNamed(text string) string {
	if fields[text] != nil {
		return text
	}
	if text == "ask_order" { // the name of the Go option
		return "order"
	}
	plain := strings.NewReplacer("_", "", "-", "", " ", "")
	for name := range fields {
		if strings.EqualFold(plain.Replace(name), plain.Replace(text)) {
			return name
		}
	}
	return ""
}

// assign sets a field. from is the value's source, and about is the prefix for errors. An error in
// stores is kept in storesErr, because it matters only if those stores are used.
func (s *Settings) assign(field string, v any, from, about string) error {
	err, _ := v.(error)
	if v == machinestores.Withheld && (field == "stores" || field == "new_stores") {
		err = errWithheld
	}
	if newSetFields[field] && isEmpty(v) { // no membership change is in progress
		s.unset(field)
		return nil
	}
	if err == nil {
		err = parse(fields[field](s), v)
	}
	if err != nil {
		err = fmt.Errorf("%w: %s: %w", quorum.ErrInvalidOption, about, err)
	}
	s.from[field] = from
	delete(s.sources, field)
	if field == "stores" {
		s.storesErr = err
		return nil
	}
	return err
}

// Setting is the effective value of one setting.
type Setting struct {
	Name  string // as in a configuration file, such as "max_ttl"
	Value string // with passwords masked
	From  string // where it was found, such as "QUORUM_TTL" or "/etc/quorum/quorum.yaml, line 3"; empty for a default
}

// List returns the settings in alphabetical order, omitting unset ones whose default is zero.
func (s *Settings) List() []Setting {
	var all []Setting
	for _, name := range sortedKeys(fields) {
		value := fields[name](s)
		if from := s.from[name]; from != "" || !reflect.ValueOf(value).Elem().IsZero() {
			all = append(all, Setting{name, format(value), from})
		}
	}
	return all
}

// Stores returns the DSNs of the stores, including passwords. The result is empty if no stores are
// configured.
func (s *Settings) Stores() ([]string, error) { return slices.Clone(s.stores), s.storesErr }

// From returns the source of a setting. See [Setting].
func (s *Settings) From(name string) string { return s.from[name] }

// File returns the file that a setting comes from, and the resource in it that defines the setting. path
// is empty if the setting does not come from a file, and resource is empty if the file only lists stores.
func (s *Settings) File(name string) (path, resource string) {
	return s.sources[name].Path, s.sources[name].Resource
}

// Strategy returns the strategy for the stores.
func (s *Settings) Strategy() quorum.Strategy { return s.strategy }

// MaxTTL returns the longest TTL of any client of the stores.
func (s *Settings) MaxTTL() time.Duration { return s.maxTTL }

// Options returns the options for [quorum.New], ignoring the settings named in except.
func (s *Settings) Options(except ...string) []quorum.Option {
	some := *s
	some.from, some.sources = maps.Clone(s.from), maps.Clone(s.sources)
	for _, name := range except {
		some.unset(name)
	}
	return append(some.lockerOptions(), some.leaseOptions()...)
}

// unset resets a field to its default.
func (s *Settings) unset(field string) { s.copy(field, newSettings()) }

// copy copies a field and its source from other.
func (s *Settings) copy(field string, other *Settings) {
	reflect.ValueOf(fields[field](s)).Elem().Set(reflect.ValueOf(fields[field](other)).Elem())
	s.sources[field] = other.sources[field]
	delete(s.from, field)
	if other.from[field] != "" {
		s.from[field] = other.from[field]
	}
}

// lockerOptions returns the options that are fixed when the Locker is created.
func (s *Settings) lockerOptions() []quorum.Option {
	options := []quorum.Option{quorum.MaxTTL(s.maxTTL), quorum.ReleaseLimit(s.releaseLimit), quorum.InFlight(s.inFlight), quorum.Drift(s.driftRate, s.driftFixed)}
	if s.cluster {
		options = append(options, quorum.Cluster())
	}
	if s.shared { // no later option can undo this
		options = append(options, quorum.Shared())
	}
	if s.from["preferred"] != "" { // likewise
		options = append(options, quorum.Preferred(s.preferred))
	}
	return options
}

// leaseOptions returns the options that can be reloaded. It covers every such field, including
// defaults, so that removed settings are reset.
func (s *Settings) leaseOptions() []quorum.Option {
	options := []quorum.Option{
		quorum.TTL(s.ttl), quorum.RenewEvery(s.renewEvery), quorum.WaitForever(), quorum.AskOrder(s.order),
		quorum.Backoff(s.minBackoff, s.maxBackoff), quorum.CallLimit(s.callLimit),
		quorum.MinHold(s.minHold), quorum.MaxHold(s.maxHold), quorum.Expiring(s.expiring), quorum.Label(s.label),
		quorum.Heartbeat(s.heartbeat), quorum.Margin(s.margin),
	}
	if s.noRenew {
		options = append(options, quorum.NoRenew())
	}
	if s.from["wait"] != "" {
		options = append(options, quorum.Wait(s.wait))
	}
	if s.failOnOutage {
		options = append(options, quorum.FailOnOutage())
	}
	return options
}

// needsRestart returns a field that differs in next and is fixed for the life of a Locker, or "".
func (s *Settings) needsRestart(next *Settings) string {
	for _, name := range []string{"release_limit", "in_flight", "cluster", "shared", "preferred", "drift_rate", "drift_fixed"} {
		if format(fields[name](s)) != format(fields[name](next)) {
			return name
		}
	}
	return ""
}
