package config

import (
	"errors"
	"fmt"
	"maps"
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
		*to, err = fraction(v)
	case *int:
		*to, err = count(v)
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
	case *quorum.Order:
		return value.String()
	case *time.Duration:
		return value.String()
	case *float64:
		return strconv.FormatFloat(*value, 'g', -1, 64)
	case *int:
		return strconv.Itoa(*value)
	case *bool:
		return strconv.FormatBool(*value)
	}
	return *value.(*string)
}

func text(v any) (string, error) {
	if s, ok := v.(string); ok {
		return s, nil
	}
	return "", fmt.Errorf("expected a string, got %s", kind(v))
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
		return nil, fmt.Errorf("expected a string or a list, got %s", kind(v))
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
	s, isText := v.(string)
	if !isText { // only 0 needs no unit
		s = fmt.Sprint(v)
	}
	d, err := machinestores.ParseDuration(s)
	if err != nil && isText {
		return 0, fmt.Errorf("%w, got %q", err, excerpt(s))
	}
	return d, err
}

func fraction(v any) (float64, error) {
	switch v := v.(type) {
	case float64:
		return v, nil
	case int, int64:
		return strconv.ParseFloat(fmt.Sprint(v), 64)
	case string:
		if f, err := strconv.ParseFloat(strings.TrimSpace(v), 64); err == nil {
			return f, nil
		}
	}
	return 0, errors.New("expected a number, such as 0.01")
}

func count(v any) (int, error) {
	switch v := v.(type) {
	case int:
		return v, nil
	case int64: // from TOML
		return int(v), nil
	case float64: // from JSON
		if n := int(v); float64(n) == v {
			return n, nil
		}
	case string:
		if n, err := strconv.Atoi(strings.TrimSpace(v)); err == nil {
			return n, nil
		}
	}
	return 0, errors.New("expected an integer")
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

// kind describes the type of a value in terms that apply to configuration files.
func kind(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case string:
		return "a string"
	case bool:
		return "a boolean"
	case []any:
		return "a list"
	case map[string]any:
		return "a table"
	case int, int64, uint64, float64:
		return "a number"
	}
	return "an unsupported type" // such as a date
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
