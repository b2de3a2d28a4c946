package scenario

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorumlock/quorum/internal/protocol/core"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// OrderNames lists the names that [ParseOrder] takes.
const OrderNames = "quorum-at-once, first-then-rest, all-at-once or in-order"

// OrderName returns the name of a request order in flags and scenario files.
func OrderName(order core.Order) string { return strings.ReplaceAll(order.String(), " ", "-") }

// plainName removes case and separators, as a configuration file ignores them: "Quorum at once" is quorum-at-once.
func plainName(name string) string { return withoutSeparators.Replace(strings.ToLower(name)) }

var withoutSeparators = strings.NewReplacer("_", "", "-", "", " ", "")

// ParseOrder returns the request order with the given name.
func ParseOrder(name string) (core.Order, error) {
	for _, order := range []core.Order{core.InOrder, core.FirstThenRest, core.AllAtOnce, core.QuorumAtOnce} {
		if plainName(name) == plainName(order.String()) {
			return order, nil
		}
	}
	return 0, fmt.Errorf("%q is not one of %s", name, OrderNames)
}

// ParseStrategy returns the named quorum rule for the given number of stores.
func ParseStrategy(name string, stores int) (*core.Rule, error) {
	switch plainName(name) {
	case "majority", "consensus": // the latter is the name in configuration files
		return core.Majority(stores), nil
	case "unanimous":
		return core.Tabulate(stores, func(s core.Mask) bool { return s.Len() == stores }), nil
	}
	return nil, fmt.Errorf("%q is neither majority nor unanimous", name)
}

// ParseDrift parses the maximum difference between clock rates and returns parts per million. It
// rejects zero, because no real clocks are that accurate.
func ParseDrift(text string) (int64, error) {
	ppm, err := parsePercent(text)
	if err == nil && (ppm < 1 || ppm > 500_000) {
		err = fmt.Errorf("%s is not between 0.0001%% and 50%%", text)
	}
	return ppm, err
}

// ParseShare parses a percentage from 0% to 100% and returns parts per million.
func ParseShare(text string) (uint64, error) {
	ppm, err := parsePercent(text)
	if err == nil && (ppm < 0 || ppm > 1_000_000) {
		err = fmt.Errorf("%q is not a percentage from 0%% to 100%%", text)
	}
	if err != nil {
		return 0, err
	}
	return uint64(ppm), nil
}

// parsePercent parses a percentage and returns parts per million.
func parsePercent(text string) (int64, error) {
	number, ok := strings.CutSuffix(text, "%")
	v, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	switch {
	case err != nil:
		return 0, fmt.Errorf("%q is not a percentage such as 2.5%%", text)
	case !ok:
		return 0, fmt.Errorf("%q needs a percent sign; use %s%%", text, text)
	}
	return int64(v * 10_000), nil
}

// ParseTime parses a duration in formats such as "30s", "1.5h", "30d" or "month".
func ParseTime(text string) (time.Duration, error) {
	found := longTime().FindStringSubmatch(strings.ToLower(text))
	if found == nil {
		return machinestores.ParseDuration(text)
	}
	n, err := 1.0, error(nil)
	if found[1] != "" {
		n, err = strconv.ParseFloat(found[1], 64)
	}
	days := map[byte]float64{'h': 1.0 / 24, 'd': 1, 'w': 7, 'm': 30, 'y': 365}[found[2][0]]
	n *= days * float64(24*time.Hour)
	if err != nil || n > math.MaxInt64 {
		return 0, fmt.Errorf("%q is longer than 292 years", text)
	}
	return time.Duration(n), nil
}

var longTime = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\s*([0-9]*\.?[0-9]*)\s*(hours?|d|days?|w|weeks?|months?|y|years?)\s*$`)
})
