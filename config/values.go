package config

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// parse stores v in the field that to points to. v is a typed value from a file or a string from a
// variable. Errors omit values that may be secret.
func parse(to, v any) (err error) {
	switch to := to.(type) {
	case *[]string:
		*to, err = dsns(v)
	case *quorum.Strategy:
		*to, err = parseStrategy(v)
	case *quorum.Order:
		*to, err = order(v)
	case *time.Duration:
		*to, err = duration(v)
	case *float64:
		if *to, err = strconv.ParseFloat(plain(v), 64); err != nil {
			return errors.New("expected a number, such as 0.01")
		}
	case *int:
		if *to, err = strconv.Atoi(plain(v)); err != nil {
			return errors.New("expected an integer")
		}
	case *bool:
		*to, err = flag(v)
	case *string:
		*to, err = text(v)
	}
	return err
}

// format returns a field in a form that parse accepts, with passwords masked.
func format(value any) string {
	switch value := value.(type) {
	case *[]string:
		var shown []string
		for _, dsn := range *value {
			shown = append(shown, quorum.MaskDSN(dsn))
		}
		return strings.Join(shown, " ")
	case *quorum.Strategy:
		if *value == nil {
			return ""
		}
		return (*value).String()
	}
	return fmt.Sprint(reflect.ValueOf(value).Elem())
}

func text(v any) (string, error) {
	if s, ok := v.(string); ok {
		return s, nil
	}
	return "", errors.New("expected a string; put the value in quotes")
}

// words converts a string to lower case and replaces hyphens and underscores with spaces.
func words(v any) string {
	s, _ := v.(string)
	return strings.ToLower(strings.TrimSpace(strings.NewReplacer("-", " ", "_", " ").Replace(s)))
}

func dsns(v any) (all []string, err error) {
	switch v := v.(type) {
	case string:
		all = quorum.SplitDSNs(v)
	case []any:
		for _, e := range v {
			s, err := text(e)
			if err != nil {
				return nil, err
			}
			found := quorum.SplitDSNs(s)
			if len(found) == 0 {
				return nil, errors.New("a DSN in the list is empty")
			}
			all = append(all, found...)
		}
	default:
		return nil, errors.New("expected a DSN or a list of DSNs")
	}
	if len(all) == 0 {
		return nil, errors.New("no stores are listed; use \"local\" for a per-user directory on this machine")
	}
	return expandLocal(all)
}

// expandLocal replaces the keyword "local" with the DSN of the local directory.
func expandLocal(dsns []string) ([]string, error) {
	for i := range dsns {
		var err error
		if dsns[i], err = machinestores.Expand(dsns[i]); err != nil {
			return nil, err
		}
	}
	return dsns, nil
}

func order(v any) (quorum.Order, error) {
	for _, order := range []quorum.Order{quorum.InOrder, quorum.FirstThenRest, quorum.AllAtOnce, quorum.QuorumAtOnce} {
		if words(v) == order.String() {
			return order, nil
		}
	}
	return 0, errors.New(`expected "quorum at once", "first then rest", "all at once" or "in order"`)
}

func duration(v any) (time.Duration, error) {
	d, err := machinestores.ParseDuration(plain(v)) // 0 needs no unit, so it may be a number
	if s, isText := v.(string); err != nil && isText {
		return 0, fmt.Errorf("%w, got %q", err, excerpt(s))
	}
	return d, err
}

// plain returns a string or a number as text. JSON has only floats, so a whole one must have no exponent.
func plain(v any) string {
	if f, ok := v.(float64); ok {
		return strconv.FormatFloat(f, 'f', -1, 64)
	}
	return strings.TrimSpace(fmt.Sprint(v))
}

func flag(v any) (bool, error) {
	if b, ok := v.(bool); ok {
		return b, nil
	}
	switch words(v) {
	case "true", "yes", "on", "1", "t":
		return true, nil
	case "false", "no", "off", "0", "f":
		return false, nil
	}
	return false, errors.New("expected true or false")
}

func parseStrategy(v any) (quorum.Strategy, error) {
	name := words(v)
	for _, strategy := range []quorum.Strategy{quorum.Consensus(), quorum.Unanimous(), quorum.Zones()} {
		if name == strategy.String() {
			return strategy, nil
		}
	}
	if number, ok := strings.CutPrefix(name, "at least "); ok {
		if k, err := strconv.Atoi(strings.TrimSpace(number)); err == nil {
			return quorum.AtLeast(k), nil
		}
	}
	return nil, errors.New(`expected "consensus" (a majority), "unanimous", "zones" or "at least N"`)
}

// variableName returns the part of a variable that names a resource.
func variableName(resource string) string {
	return strings.Map(func(r rune) rune {
		if (r >= 'A' && r <= 'Z') || (r >= '0' && r <= '9') {
			return r
		}
		return '_'
	}, strings.ToUpper(resource))
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
