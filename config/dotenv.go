package config

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"sync"

	"github.com/joho/godotenv"

	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// A service often gets .env through its shell, while a cron job lets quorum read it. Different values
// would select different locks. godotenv resolves only uppercase names of earlier lines, and silently
// drops or keeps any other reference or escape, so a value that has one is marked as unusable.
const (
	unresolvedName = "QUORUM_UNRESOLVED"
	unresolved     = "\x00" // the value of that variable
)

var (
	dotenvAssignment = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^\s*(?:export\s+)?([A-Z0-9_]+)\s*=`)
	})
	// dotenvUnquoted matches an assignment without quotes, and separates its value from a comment.
	dotenvUnquoted = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(\s*(?:export\s+)?[\w.]+\s*=)((?:\s*[^'"\s].*?)??)(?:\s+#.*)?\s*$`)
	})
	dotenvReference = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`\\.|\x60|\$(?:\{[^}\s]*\}?|\w+\}?|[($])`)
	})
)

// readDotenv returns the variables of a .env file, which need not exist.
func readDotenv(path string) (map[string]string, error) {
	content, err := machinestores.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	const mark = "${" + unresolvedName + "}"
	var text strings.Builder
	sizes, total := map[string]int{}, 0 // of the expanded lines, because godotenv has no limit
	for line := range strings.Lines(machinestores.PlainText(content)) {
		if found := dotenvUnquoted().FindStringSubmatch(line); found != nil {
			line = found[1] + found[2] + "\n" // godotenv starts a comment only at the last #
		}
		size := len(line)
		text.WriteString(dotenvReference().ReplaceAllStringFunc(line, func(reference string) string {
			name := reference[1:]
			if braced, ok := strings.CutPrefix(name, "{"); ok {
				name = strings.TrimSuffix(braced, "}")
			}
			size += sizes[name]
			if isEscape := reference == `\$` || reference == `\"` || reference == `\\`; isEscape || sizes[name] > 0 {
				return reference
			}
			return mark + reference
		}))
		if total += size; total > maxExpandedStrings {
			return nil, fmt.Errorf("%s: %w", path, errExpandedStrings)
		}
		if found := dotenvAssignment().FindStringSubmatch(line); found != nil {
			sizes[found[1]] = size
		}
	}
	variables, err := godotenv.Unmarshal(unresolvedName + "=" + unresolved + "\n" + text.String() + "\n")
	if err != nil { // its text quotes the file, which has passwords
		return nil, fmt.Errorf("%s: each line must be a comment or NAME=value, with closed quotes and only letters, digits, _ and . in the name", path)
	}
	for name, value := range variables {
		variables[name] = strings.ReplaceAll(value, mark, "") // single quotes have kept it literal
	}
	return variables, nil
}
