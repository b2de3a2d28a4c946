package config

import (
	"bytes"
	"fmt"

	"go.yaml.in/yaml/v4"
)

// The limits of a configuration file. The decoders recurse without a bound or need quadratic time, so
// nesting and keys are checked before decoding.
const (
	maxDepth     = 32
	maxKeys      = 10_000
	maxKeySize   = 256
	maxValueSize = 64 << 10
	maxExpanded  = 2 << 20 // the size of a YAML document once its aliases are replaced

	maxExpandedStrings = 16 << 20 // the size of all strings of a configuration or .env file once their variables are replaced
)

var (
	errTooDeep      = fileError(fmt.Sprintf("nested more than %d levels deep; check that it is the right file", maxDepth))
	errTooManyKeys  = fileError(fmt.Sprintf("more than %d keys; split the resources among several files", maxKeys))
	errTooManyAlias = fileError("YAML aliases repeat too much of the file; use fewer aliases")

	errExpandedValue   = fmt.Errorf("the value is longer than %d KiB once its variables are expanded; check the variables that it uses", maxValueSize>>10)
	errExpandedStrings = fmt.Errorf("the values total more than %d MiB once their variables are expanded; use shorter variables", maxExpandedStrings>>20)
)

// checkText checks the nesting and the number of keys of JSON or TOML, in which separator follows each
// key. Its counts need to hold only up to the first syntax error, where the decoder stops.
func checkText(text []byte, separator byte) error {
	isTOML := separator == '='
	depth, keys := 0, 0
	dots := 0       // in what may be a dotted key
	header := false // the line is the header of a TOML table
	lineStart := true
	for i := 0; i < len(text); i++ {
		c := text[i]
		endsKey := c == separator || (c == ']' && header)
		switch {
		case endsKey:
			if depth+dots > maxDepth {
				return errTooDeep
			}
			keys += dots + 1
			if keys > maxKeys {
				return errTooManyKeys
			}
			if header {
				depth, header = 0, false
			}
			dots = 0
		case c == '[' || c == '{':
			startsStatement := lineStart && depth == 0
			if isTOML && startsStatement && c == '[' {
				header = true
			}
			depth++
			if depth > maxDepth {
				return errTooDeep
			}
		case c == ']' || c == '}':
			depth = max(depth-1, 0)
		case c == '.':
			dots++
		case c == ',' || c == '\n':
			dots = 0
		case c == '"' || c == '\'':
			i += stringSize(text[i:]) - 1
		case c == '#':
			comment, _, _ := bytes.Cut(text[i:], []byte("\n"))
			i += len(comment) - 1
		}
		isIndentation := lineStart && (c == ' ' || c == '\t')
		lineStart = c == '\n' || isIndentation
	}
	return nil
}

// stringSize returns the size, with quotes, of the JSON or TOML string with which text begins.
func stringSize(text []byte) int {
	quote := text[0]
	delimiter := bytes.Repeat(text[:1], 3)
	if !bytes.HasPrefix(text, delimiter) {
		delimiter = text[:1]
	}
	for i := len(delimiter); i < len(text); i++ {
		switch {
		case text[i] == '\\' && quote == '"':
			i++
		case bytes.HasPrefix(text[i:], delimiter):
			// A multi-line string may end with quotes, which precede its delimiter.
			return len(text) - len(bytes.TrimLeft(text[i:], string(quote)))
		}
	}
	return len(text)
}

// yamlUsage is how much of the limits a YAML document uses. An alias counts as the node that it repeats.
type yamlUsage struct{ keys, size int }

// add counts a node that lies within depth collections.
func (u *yamlUsage) add(node *yaml.Node, depth int) error {
	if node.Kind == yaml.AliasNode {
		node = node.Alias
	}
	if node.Kind == yaml.MappingNode {
		u.keys += len(node.Content) / 2
	}
	u.size += 1 + len(node.Value)
	switch {
	case node.Kind != yaml.ScalarNode && depth >= maxDepth:
		return errTooDeep
	case u.keys > maxKeys:
		return errTooManyKeys
	case u.size > maxExpanded:
		return errTooManyAlias
	}
	if err := checkUniqueKeys(node); err != nil {
		return err
	}
	for _, child := range node.Content {
		if err := u.add(child, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// checkUniqueKeys reports the first duplicate key of a mapping. The decoder would build an error for
// every pair of duplicates.
func checkUniqueKeys(node *yaml.Node) error {
	if node.Kind != yaml.MappingNode {
		return nil
	}
	lines := map[string]int{}
	for i := 0; i < len(node.Content); i += 2 {
		key := node.Content[i]
		if before, seen := lines[key.Value]; seen {
			return fileError(fmt.Sprintf("duplicate key on lines %d and %d", before, key.Line))
		}
		lines[key.Value] = key.Line
	}
	return nil
}

// checkSizes checks the keys and strings in a decoded value. name and field are the first two keys of
// its path.
func (f *file) checkSizes(v any, name, field string) error {
	switch v := v.(type) {
	case string:
		if len(v) > maxValueSize {
			return fmt.Errorf("%s: a value is longer than %d KiB; check for a missing closing quote", f.place(name, field), maxValueSize>>10)
		}
	case []any:
		for _, item := range v {
			if err := f.checkSizes(item, name, field); err != nil {
				return err
			}
		}
	case map[string]any:
		for _, key := range sortedKeys(v) {
			name, field := name, field
			if name == "" {
				name = key
			} else if field == "" {
				field = key
			}
			if len(key) > maxKeySize {
				return fmt.Errorf("%s: a key is longer than %d bytes; shorten it", f.place(name, field), maxKeySize)
			}
			if err := f.checkSizes(v[key], name, field); err != nil {
				return err
			}
		}
	}
	return nil
}

// excerpt shortens text for use in an error.
func excerpt(text string) string {
	if short := fmt.Sprintf("%.200s", text); short != text {
		return short + "..."
	}
	return text
}
