package sim

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
)

// Script parses the scripts of package quorumsim and of scenario files. Both have lines such as
//
//	1s 0 acquire report wait=5s   # time, client, verb, key and further words
//
// They share the verbs acquire, extend and release, and each adds its own.
type Script struct {
	Duration time.Duration // of the run
	MaxTTL   time.Duration
	Client   func(name string) (int, error) // returns the index of a client
	// Complete is called for each step in order. It must reject an unknown verb and unexpected Args.
	Complete func(*Step) error
}

// Step is one line of a script.
type Step struct {
	At     time.Duration
	Client int
	Verb   string
	Key    string
	Args   []string      // the words after Key
	Ask    Ask           // for acquire
	TTL    time.Duration // for extend
}

// IsCommon reports whether the step is a well-formed acquire, extend or release.
func (s *Step) IsCommon() bool {
	return s.Verb == "acquire" || (s.Verb == "extend" && len(s.Args) == 1) || (s.Verb == "release" && len(s.Args) == 0)
}

// Command returns the step without its time and client.
func (s *Step) Command() string { return strings.Join(append([]string{s.Verb, s.Key}, s.Args...), " ") }

// Parse passes each step of text to Complete. Its errors name the line.
func (p Script) Parse(text string) error {
	empty := true
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		if words := strings.Fields(line); len(words) > 0 {
			empty = false
			if err := p.parseStep(words); err != nil {
				return fmt.Errorf("line %d: %w", i+1, err)
			}
		}
	}
	if empty {
		return errors.New("no steps found")
	}
	return nil
}

func (p Script) parseStep(words []string) (err error) {
	if len(words) < 4 {
		return fmt.Errorf("%q: expected a time, a client, an action and a key", strings.Join(words, " "))
	}
	s := &Step{Verb: words[2], Key: words[3], Args: words[4:]}
	if s.At, err = time.ParseDuration(words[0]); err != nil || s.At < 0 || s.At > p.Duration {
		return fmt.Errorf("time %q must be between 0s and the end of the run, %v", words[0], p.Duration)
	}
	if s.Client, err = p.Client(words[1]); err != nil {
		return fmt.Errorf("client %w", err)
	}
	switch {
	case s.Verb == "acquire":
		if s.Ask, err = p.parseAsk(s.Args); err != nil {
			return err
		}
	case s.Verb == "extend" && len(s.Args) == 1:
		if s.TTL, err = time.ParseDuration(s.Args[0]); err != nil || s.TTL <= 0 {
			return fmt.Errorf("extend TTL %q must be a positive duration", s.Args[0])
		}
	}
	return p.Complete(s)
}

func (p Script) parseAsk(words []string) (a Ask, err error) {
	flags := map[string]*bool{"try": &a.Try, "shared": &a.Shared, "norenew": &a.NoRenew, "failonoutage": &a.FailOnOutage}
	times := map[string]*time.Duration{"wait": &a.Wait, "ttl": &a.TTL, "maxhold": &a.MaxHold}
	for _, word := range words {
		name, value, hasValue := strings.Cut(word, "=")
		switch flag, d := flags[word], times[name]; {
		case flag != nil:
			*flag = true
		case d != nil && hasValue:
			if *d, err = time.ParseDuration(value); err != nil || *d <= 0 {
				return a, fmt.Errorf("%s: must be a positive duration", word)
			}
			if name == "ttl" && (a.TTL < 100*time.Millisecond || a.TTL > p.MaxTTL) {
				return a, fmt.Errorf("%s: must be between 100ms and the maximum TTL, %v", word, p.MaxTTL)
			}
		default:
			return a, fmt.Errorf("%q is not one of wait=D, ttl=D, maxhold=D, try, shared, norenew, failonoutage", word)
		}
	}
	return a, nil
}

// Ask holds the options of an acquisition as users write them. quorumsim.Ask documents the fields.
type Ask struct {
	Wait                               time.Duration
	Try, Shared, NoRenew, FailOnOutage bool
	TTL, MaxHold                       time.Duration
}

// Request returns the request for a key.
func (a Ask) Request(key int, order core.Order) Request {
	r := Request{Key: key, Order: order, TTL: a.TTL, Wait: a.Wait, NoRenew: a.NoRenew, MaxHold: a.MaxHold, FailOutage: a.FailOnOutage}
	if a.Shared {
		r.Mode = core.Shared
	}
	switch {
	case a.Try:
		r.Wait = 0
	case a.Wait == 0:
		r.Wait = -1
	}
	return r
}
