package config

import (
	"fmt"

	"go.yaml.in/yaml/v4"
)

// The limits of a configuration file.
const (
	maxDepth     = 32
	maxKeys      = 10_000
	maxValueSize = 64 << 10
	maxExpanded  = 2 << 20 // the size of a YAML document once its aliases are replaced

	maxExpandedStrings = 16 << 20 // the size of all strings of a configuration or .env file once their variables are replaced
)

var (
	errTooDeep      = fileError(fmt.Sprintf("nested more than %d levels deep; check that it is the right file", maxDepth))
	errTooManyKeys  = fileError(fmt.Sprintf("more than %d keys; split the resources among several files", maxKeys))
	errTooManyAlias = fileError("YAML aliases repeat too much of the file; use fewer aliases")

	errExpandedValue   = fmt.Errorf("the value is longer than %d KiB once its variables are expanded; check them and its closing quote", maxValueSize>>10)
	errExpandedStrings = fmt.Errorf("the values total more than %d MiB once their variables are expanded; use shorter variables", maxExpandedStrings>>20)
)

// yamlUsage is how much of the limits a YAML document uses. An alias counts as the node that it repeats. YAML is
// checked before decoding, because aliases and duplicate keys let a small file exhaust the decoder's memory.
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

// excerpt shortens text for use in an error.
func excerpt(text string) string {
	if short := fmt.Sprintf("%.200s", text); short != text {
		return short + "..."
	}
	return text
}
