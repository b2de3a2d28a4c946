package scenario

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v4"
)

// decodeFile decodes a scenario without validating its values.
func decodeFile(text []byte) (*File, error) {
	// The library reads YAML 1.2, but accepts only the directive of 1.1.
	root, err := onlyDocument(bytes.Replace(text, []byte("%YAML 1.2"), []byte("%YAML 1.1"), 1))
	if err != nil {
		return nil, withLine(err, text)
	}
	if root == nil {
		return nil, errors.New("the file is empty")
	}
	if err := new(complexity).add(root, nil); err != nil {
		return nil, err
	}
	if err := normalize(root); err != nil {
		return nil, err
	}
	f := &File{}
	return f, withLine(root.Load(f, yaml.WithKnownFields()), text)
}

// onlyDocument returns the content of a YAML file, or nil if it has nothing but comments. It skips empty
// documents, such as the one after a closing ---.
func onlyDocument(text []byte) (root *yaml.Node, err error) {
	for documents := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		switch err := documents.Decode(&document); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, err
		case document.Content[0].ShortTag() == "!!null":
		case root != nil:
			return nil, fmt.Errorf("line %d: multiple YAML documents are not supported; remove the --- separator", document.Content[0].Line)
		default:
			root = document.Content[0]
		}
	}
}

// withLine shortens the library's errors to the first one and its line. The library notices a missing
// quote or bracket only later, so the message also says where the construct starts.
func withLine(err error, text []byte) error {
	first, ok := errors.AsType[*yaml.LoadError](err)
	switch {
	case !ok:
		return err
	case first.Stage == yaml.ReaderStage: // an invalid character has only an offset
		return fmt.Errorf("line %d: %s", 1+bytes.Count(text[:min(first.Mark.Index, len(text))], []byte("\n")), first.Message)
	case first.ContextMsg != "" && first.ContextMark.Line < first.Mark.Line:
		return fmt.Errorf("line %d: %.150s %s that starts on line %d", first.Mark.Line, first.Message, first.ContextMsg, first.ContextMark.Line)
	}
	return fmt.Errorf("line %d: %.150s", first.Mark.Line, first.Message)
}

// spellings maps the plainName of a setting in a configuration file to its field.
var spellings = map[string]string{
	"ttl": "ttl", "maxttl": "max-ttl", "calllimit": "call-limit", "renewevery": "renew-every", "lateby": "late-by",
	"askorder": "order", "driftrate": "drift",
}

// normalize respells keys such as max_ttl in n and its descendants. It rejects control characters, because
// traces and reports print a scenario's text.
func normalize(n *yaml.Node) error {
	isControl := func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\t' }
	if strings.ContainsFunc(n.Value, isControl) || n.Tag == "!!binary" {
		return fmt.Errorf("line %d: control characters are not allowed", n.Line)
	}
	if n.Kind == yaml.MappingNode {
		for pair := range slices.Chunk(n.Content, 2) {
			key := pair[0]
			key.Value = cmp.Or(spellings[plainName(key.Value)], key.Value)
		}
	}
	for _, child := range n.Content {
		if err := normalize(child); err != nil {
			return err
		}
	}
	return nil
}
