package ticks

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// A tick is the name of one run of a job. Old ticks can be summarized as a range only if new ones will fall outside it,
// so this file recognizes names that advance steadily. For example, "backup-2026-03-01" and "backup-2026-03-02" form a
// series whose counter is the date. Random IDs have no direction. Dates such as "31122026" seem to have one, but return
// to lower numbers.

// series is what the ticks of a schedule have in common: everything but their counter. It is zero for a
// name without digits.
type series struct {
	prefix, suffix string
	pattern        string // of the counter
}

// counters lists what counts as the counter of a name, most preferred first: a time that starts with the
// year, a long number, and the last number. The rest of the name must be constant, because names such as
// day-first dates return to earlier parts of the sort order.
var counters = sync.OnceValue(func() []*regexp.Regexp {
	return []*regexp.Regexp{
		regexp.MustCompile(`(?:^|\D)((?:\d{4}-W?\d\d\b|(?:19|20)\d\d[-/_.]?W?\d\d)(?:[-+/_.:T ]?\d+)*)`),
		regexp.MustCompile(`(\d{6,})`),
		regexp.MustCompile(`(\d+)\D*$`),
	}
})

var seconds = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\d\d:\d\d:\d\d(\.\d{1,9})?`) })

// locate returns the series of a tick, and a string that sorts like its counter.
func locate(tick string) (_ series, position string) {
	for _, pattern := range counters() {
		if at := pattern.FindStringSubmatchIndex(tick); at != nil {
			counter := parseName(seconds().ReplaceAllStringFunc(tick[at[2]:at[3]], withNanoseconds))
			return series{tick[:at[2]], tick[at[3]:], counter.pattern}, counter.numbers
		}
	}
	return series{}, ""
}

// withNanoseconds restores the trailing zeros that [time.RFC3339Nano] omits.
func withNanoseconds(clock string) string {
	whole, fraction, _ := strings.Cut(clock, ".")
	return whole + "." + fraction + strings.Repeat("0", 9-len(fraction))
}

// sameSeries reports whether a and b belong to one series, and sort next to each other in a summary.
func sameSeries(a, b name) bool {
	if a.pattern != b.pattern {
		return false
	}
	first, _ := locate(a.text)
	second, _ := locate(b.text)
	return first == second
}

// endWithYear reports whether the counters of a series, most recent first, are dates such as 31122026. Such
// dates mostly ascend, but return to earlier numbers every month or year.
func endWithYear(numbers []string) bool {
	return slices.ContainsFunc([]string{"02012006", "01022006", "020106", "010206"}, func(layout string) bool {
		laterYear := 2099
		for _, counter := range numbers {
			if len(layout) == 8 {
				counter = counter[:min(len(counter), 8)] // a time of day may follow
			}
			date, err := time.Parse(layout, counter)
			if err != nil || date.Year() < 2000 || date.Year() > laterYear {
				return false
			}
			laterYear = date.Year()
		}
		return true
	})
}

// direction returns 1 or -1 if the series of tick completed in ascending or descending order, and
// otherwise 0. It tolerates one step in five against the order, as caused by retries, and requires
// enough steps that random names do not qualify by chance.
func direction(recentFirst []string, tick string) int {
	const minSteps = 30
	want, _ := locate(tick)
	var numbers []string
	later, steps, balance := "", 0, 0
	for _, other := range recentFirst {
		if !strings.HasPrefix(other, want.prefix) || !strings.HasSuffix(other, want.suffix) {
			continue // much cheaper than locate
		}
		got, position := locate(other)
		if got != want {
			continue
		}
		if later != "" {
			steps++
			balance += strings.Compare(later, position)
		}
		later, numbers = position, append(numbers, other[len(want.prefix):len(other)-len(want.suffix)])
	}
	if steps < minSteps || 5*max(balance, -balance) < 3*steps || endWithYear(numbers) {
		return 0
	}
	return cmp.Compare(balance, 0)
}
