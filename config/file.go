package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	"github.com/pelletier/go-toml/v2"
	"github.com/pelletier/go-toml/v2/unstable"
	"go.yaml.in/yaml/v4"

	"github.com/quorumlock/quorum"
	"github.com/quorumlock/quorum/internal/settings/machinestores"
)

// file is the content of a configuration file.
type file struct {
	path   string // empty if there is no file
	values map[string]any
	lines  map[[2]string]int // line numbers of top-level and second-level keys
}

// readFile reads a configuration file. An empty path means no file.
func readFile(path string) (*file, error) {
	f := &file{path: path, lines: map[[2]string]int{}}
	if path == "" {
		return f, nil
	}
	parse := map[string]func([]byte) error{".yaml": f.parseYAML, ".yml": f.parseYAML, ".json": f.parseJSON, ".toml": f.parseTOML}
	extension := strings.ToLower(filepath.Ext(path))
	if strings.Contains(path, "://") {
		return nil, fmt.Errorf("%w: expected the path of a configuration file, but got a DSN; put it in %s", quorum.ErrInvalidOption, storesVariable)
	}
	if parse[extension] == nil {
		return nil, fmt.Errorf("%w: %s: unsupported file extension %q; use .yaml, .yml, .json or .toml", quorum.ErrInvalidOption, path, extension)
	}
	content, err := machinestores.ReadFile(path)
	if err != nil {
		return f, err
	}
	text := []byte(machinestores.PlainText(content))
	if err := parse[extension](text); err != nil {
		return nil, fmt.Errorf("%w: %s: %w", quorum.ErrInvalidOption, path, redactParseError(err))
	}
	return f, nil
}

// place returns the location of a setting for use in messages.
func (f *file) place(name, field string) string {
	line := f.lines[[2]string{name, field}]
	if line == 0 { // in an inline TOML table, or merged in YAML
		line = f.lines[[2]string{name}]
	}
	if line == 0 {
		return f.path
	}
	return fmt.Sprintf("%s, line %d", f.path, line)
}

// fileError is a parse error that contains no secrets and needs no redaction.
type fileError string

func (e fileError) Error() string { return string(e) }

// versionDirective matches the directive of YAML 1.2. The library reads such documents, but accepts only
// the directive of 1.1.
var versionDirective = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?m)^%YAML[ \t]+1\.2\b`) })

func (f *file) parseYAML(text []byte) error {
	root, err := onlyDocument(versionDirective().ReplaceAll(text, []byte("%YAML 1.1")))
	if root == nil {
		return err
	}
	if root.Kind != yaml.MappingNode {
		return fileError("expected a mapping of settings; put a list of stores under the key \"stores\"")
	}
	if err := f.findLines(root, ""); err != nil {
		return err
	}
	if err := new(yamlUsage).add(root, 0); err != nil {
		return err
	}
	return root.Decode(&f.values)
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
		case len(document.Content) == 0 || document.Content[0].Tag == "!!null":
		case root != nil:
			return nil, fileError(fmt.Sprintf("multiple YAML documents are not supported; remove the --- separator before line %d", document.Content[0].Line))
		default:
			root = document.Content[0]
		}
	}
}

// findLines records the line numbers of the keys in a mapping and its child mappings.
func (f *file) findLines(mapping *yaml.Node, parent string) error {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		key, value := mapping.Content[i], mapping.Content[i+1]
		if err := f.addLine(parent, key.Value, key.Line); err != nil {
			return err
		}
		if value.Kind == yaml.MappingNode && parent == "" {
			if err := f.findLines(value, key.Value); err != nil {
				return err
			}
		}
	}
	return nil
}

// addLine records the line number of a key. parent is empty at the top level.
func (f *file) addLine(parent, key string, line int) error {
	at := [2]string{key}
	if parent != "" {
		at = [2]string{parent, key}
	}
	if before := f.lines[at]; before > 0 {
		return fileError(fmt.Sprintf("duplicate key %s on lines %d and %d", excerpt(strings.Trim(parent+"."+key, ".")), before, line))
	}
	if f.lines[at] = line; len(f.lines) > maxKeys {
		return errTooManyKeys
	}
	return nil
}

// parseTOML finds the keys before it decodes the file, because the decoder's time is quadratic in their number.
func (f *file) parseTOML(text []byte) error {
	parser := unstable.Parser{}
	parser.Reset(text)
	var table []string
	for count := 0; parser.NextExpression(); {
		e := parser.Expression()
		var path []string
		line := 0
		for keys := e.Key(); keys.Next(); {
			path = append(path, string(keys.Node().Data))
			line = parser.Shape(keys.Node().Raw).Start.Line
			if len(path) > maxDepth {
				return errTooDeep
			}
		}
		if count += max(tomlKeys(e), 1); count > maxKeys {
			return errTooManyKeys
		}
		if e.Kind == unstable.KeyValue {
			path = append(table[:len(table):len(table)], path...)
		} else {
			table = path
		}
		at := [2]string{}
		copy(at[:], path)
		f.lines[at] = line
	}
	return toml.Unmarshal(text, &f.values) // it reports any error of the parser, with its line
}

// tomlKeys counts the assignments in a node, including those of inline tables.
func tomlKeys(node *unstable.Node) (n int) {
	if node.Kind == unstable.KeyValue {
		n++
	}
	for children := node.Children(); children.Next(); {
		n += tomlKeys(children.Node())
	}
	return n
}

var lineNumber = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`line \d+`) })

// redactParseError rewrites a parser error to omit excerpts of the file, which may contain a password.
func redactParseError(err error) error {
	if safe := fileError(""); errors.As(err, &safe) {
		return safe
	}
	if strings.Contains(err.Error(), "excessive aliasing") { // the YAML decoder reports its own limit only as text
		return errTooManyAlias
	}
	if decoding, ok := errors.AsType[*toml.DecodeError](err); ok {
		row, _ := decoding.Position()
		return fileError(fmt.Sprintf("syntax error near line %d; TOML needs quotes around strings and durations, and unique keys", row))
	}
	if line := lineNumber().FindString(err.Error()); line != "" {
		return fileError("syntax error near " + line + "; YAML must be indented with spaces, and needs quotes around a value with special characters")
	}
	return fileError("syntax error")
}

// findFile returns the default configuration path: QUORUM_CONFIG if it is set, where empty means
// no file, or else the system-wide file if it exists.
func findFile(environ []string) string {
	if path, set := variable(environ, fileVariable); set {
		return path
	}
	if _, err := os.Stat(machinestores.Settings); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return machinestores.Settings
}
