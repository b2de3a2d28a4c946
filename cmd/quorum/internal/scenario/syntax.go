package scenario

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v4"
)

// parseYAML returns the first document of text that is not empty.
func parseYAML(text string) (*yaml.Node, error) {
	var hidden placeholders
	text = hidden.hide(text)
	root, err := firstDocument(text)
	switch syntax, isSyntax := errors.AsType[*yaml.LoadError](err); {
	case errors.Is(err, io.EOF):
		return nil, errors.New("the file is empty")
	case isSyntax:
		return nil, fmt.Errorf("line %d: %s", errorLine(syntax), syntax.Message)
	case err != nil:
		return nil, err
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

// errorLine returns the line that needs a correction. The library notices a missing closing quote,
// bracket or colon only later, so such an error belongs to the line on which the construct starts.
func errorLine(err *yaml.LoadError) int {
	for _, construct := range []string{"quoted scalar", "flow sequence", "flow mapping", "simple key"} {
		if strings.HasSuffix(err.ContextMsg, construct) {
			return err.ContextMark.Line
		}
	}
	return err.Mark.Line
}

func isNull(n *yaml.Node) bool { return n.ShortTag() == "!!null" }
