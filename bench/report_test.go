//go:build linux

package bench

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

var (
	quick = flag.Bool("quick", false, "use fewer rounds, shorter samples and fewer leases")
	only  = flag.String("only", "", "comma-separated sections to measure (default all)")
	write = flag.Bool("write", false, "write the measured sections to README.md and bench/results")
)

// oneWayDelay is the simulated network delay in each direction.
const oneWayDelay = time.Millisecond

// section is a part of the report that can be measured and written on its own.
type section struct {
	name    string
	measure func(*testing.B, *report)
}

var sections = []section{
	{"redis", redisComparison},
	{"restart", restart},
	{"features", featureCosts},
	{"distant", distantServer},
	{"simultaneous", simultaneousAttempts},
	{"postgresql", postgresComparison},
	{"etcd", func(b *testing.B, r *report) { etcdBackend.compare(b, r) }},
	{"consul", func(b *testing.B, r *report) { consulBackend.compare(b, r) }},
	{"network", network},
	{"clusters", clusters},
	{"mixed", mixedQuorums},
	{"capacity", capacity},
	{"startup", startup},
}

// BenchmarkReport measures the sections of the report. Run it with -benchtime 1x.
// A section that fails keeps its published tables.
func BenchmarkReport(b *testing.B) {
	redis.SetLogger(silence{})
	var quoted headline // from the sections that have succeeded
	for _, s := range selectedSections(b) {
		r, began := &report{blocks: map[string]string{}, headline: quoted}, time.Now()
		if !b.Run(s.name, func(b *testing.B) { s.measure(b, r) }) || len(r.blocks) == 0 {
			continue
		}
		if r.headline != quoted && r.headline.complete() {
			r.show("headline", r.headline)
		}
		quoted = r.headline
		fmt.Printf("Section %s took %v.\n", s.name, time.Since(began).Round(time.Second))
		if *write {
			if err := r.write("results", pages...); err != nil {
				b.Fatal(err)
			}
		}
	}
}

func selectedSections(b *testing.B) (selected []section) {
	var known []string
	for _, s := range sections {
		known = append(known, s.name)
	}
	for name := range strings.FieldsSeq(strings.ReplaceAll(strings.ToLower(*only), ",", " ")) {
		i := slices.Index(known, name)
		if i < 0 {
			b.Fatalf("unknown section %q; use %s", name, strings.Join(known, ", "))
		}
		selected = append(selected, sections[i])
	}
	if selected == nil {
		return sections
	}
	return selected
}

// silence discards what go-redis logs about servers that were stopped on purpose.
type silence struct{}

func (silence) Printf(context.Context, string, ...any) {}

// report holds the results of one section.
type report struct {
	blocks   map[string]string // Markdown, by the name of its marker in the pages
	plotted  *setting          // the data of the throughput chart, or nil
	headline headline          // includes the measurements of earlier sections
}

// show prints a table and keeps it for the pages.
func (r *report) show(block string, t fmt.Stringer) {
	r.blocks[block] = t.String()
	fmt.Printf("\n%s:\n\n%s\n", block, t)
}
