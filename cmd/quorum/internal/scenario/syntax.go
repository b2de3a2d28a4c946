package scenario

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v4"
)

// parseYAML returns the only document of text that is not empty.
func parseYAML(text string) (*yaml.Node, error) {
	var hidden placeholders
	text = hidden.hide(text)
	root, err := onlyDocument(text)
	switch syntax, isSyntax := errors.AsType[*yaml.LoadError](err); {
	case isSyntax:
		return nil, fmt.Errorf("line %d: %s", errorLine(syntax), syntax.Message)
	case err != nil:
		return nil, err
	case root == nil:
		return nil, errors.New("the file is empty")
	}
	hidden.restore(root)
	return root, new(complexity).add(root, nil)
}

func onlyDocument(text string) (root *yaml.Node, err error) {
	for documents := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		switch err := documents.Decode(&document); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, err
		case isNull(document.Content[0]):
		case root != nil:
			return nil, fmt.Errorf("line %d: multiple YAML documents are not supported; remove the --- separator", document.Content[0].Line)
		default:
			root = document.Content[0]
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
