package scenario

import (
	"cmp"
	"errors"
	"fmt"

	"go.yaml.in/yaml/v4"
)

// Decoding expands aliases, so a small file could take gigabytes. These limits are checked first.
const (
	maxNodes     = 30_000
	maxExpansion = 100_000 // total size of all expanded aliases, in bytes
	maxKeys      = 32      // of one mapping: more than any has fields; the library reports every pair of duplicates
)

var errTooComplex = errors.New("the scenario is too complex")

// complexity measures a document as if its aliases were expanded.
type complexity struct{ nodes, expansion int }

// add counts n and its descendants, and fails as soon as they exceed a limit. alias is the outermost
// alias through which n was reached, or nil.
func (c *complexity) add(n, alias *yaml.Node) error {
	if alias != nil {
		c.expansion += 1 + len(n.Value)
		if c.expansion > maxExpansion {
			return fmt.Errorf("line %d: %w: its aliases are recursive or expand to more than %d bytes", alias.Line, errTooComplex, maxExpansion)
		}
	} else {
		c.nodes++
		if c.nodes > maxNodes {
			return fmt.Errorf("line %d: %w: it has more than %d YAML nodes", n.Line, errTooComplex, maxNodes)
		}
	}
	if n.Kind == yaml.MappingNode && len(n.Content) > 2*maxKeys {
		return fmt.Errorf("line %d: %w: a mapping has more than %d keys", n.Line, errTooComplex, maxKeys)
	}
	if n.Kind == yaml.AliasNode {
		return c.add(n.Alias, cmp.Or(alias, n))
	}
	for _, child := range n.Content {
		if err := c.add(child, alias); err != nil {
			return err
		}
	}
	return nil
}
