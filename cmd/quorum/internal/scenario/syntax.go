package scenario

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"sort"
	"strings"

	"go.yaml.in/yaml/v4"
)

var errorPrefix = regexp.MustCompile(`^yaml: (line \d+: )?`)

// parseYAML returns the first document of text that is not empty.
func parseYAML(text string) (*yaml.Node, error) {
	var hidden placeholders
	text = hidden.hide(text)
	root, err := firstDocument(text)
	switch {
	case errors.Is(err, io.EOF):
		return nil, errors.New("the file is empty")
	case err != nil:
		return nil, fmt.Errorf("line %d: %s", errorLine(text, err), errorPrefix.ReplaceAllString(err.Error(), ""))
	}
	hidden.restore(root)
	return root, new(complexity).add(root, nil)
}

func firstDocument(text string) (*yaml.Node, error) {
	for documents := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		if err := documents.Decode(&document); err != nil {
			return nil, err
		}
		if root := document.Content[0]; !isNull(root) {
			return root, nil
		}
	}
}

// errorLine returns the line at which text starts to fail with the syntax error err. The library's
// own line number may be missing, off by one, or that of the enclosing collection.
func errorLine(text string, err error) int {
	lines := strings.SplitAfter(text, "\n")
	return 1 + sort.Search(len(lines)-1, func(i int) bool {
		_, partial := firstDocument(strings.Join(lines[:i+1], ""))
		return partial != nil && partial.Error() == err.Error()
	})
}

func isNull(n *yaml.Node) bool { return n.ShortTag() == "!!null" }
