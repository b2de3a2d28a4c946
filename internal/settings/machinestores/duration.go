package machinestores

import (
	"errors"
	"strings"
	"time"
)

// ParseDuration parses a duration in a setting, such as "1m30s". Every number except 0 needs a unit.
func ParseDuration(text string) (time.Duration, error) {
	switch d, err := time.ParseDuration(strings.TrimSpace(text)); {
	case err != nil:
		return 0, errors.New(`expected a duration with a unit, such as "30s" (ms, s, m or h, in lowercase and without a space)`)
	case d < 0:
		return 0, errors.New("must not be negative")
	default:
		return d, nil
	}
}
