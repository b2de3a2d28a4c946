package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
)

func (f *file) parseJSON(text []byte) error {
	if len(bytes.TrimSpace(text)) == 0 {
		return fileError(`the file is empty; expected a JSON object such as {"stores": ["redis://host:6379"]}`)
	}
	var document any
	err := json.Unmarshal(text, &document)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok { // its text may quote a part of a password
		return fileError(fmt.Sprintf("syntax error near line %d; JSON needs straight double quotes around keys, strings and durations, "+
			"and allows no comments or trailing commas", lineAt(text, syntax.Offset-1)))
	}
	if number, ok := errors.AsType[*json.UnmarshalTypeError](err); ok { // the only value that does not fit into an interface
		return fileError(fmt.Sprintf("the number on line %d is out of range", lineAt(text, number.Offset-1)))
	}
	if err != nil || document == nil {
		return err
	}
	var isObject bool
	f.values, isObject = document.(map[string]any)
	if !isObject {
		return fileError(`expected a JSON object; wrap a list of stores in {"stores": ...}`)
	}
	return f.findJSONLines(text, 0, "")
}

// lineAt returns the number of the line that contains the byte at offset.
func lineAt(text []byte, offset int64) int {
	return 1 + bytes.Count(text[:min(max(offset, 0), int64(len(text)))], []byte("\n"))
}

// findJSONLines records the line numbers of the keys in the object that begins at start, and in its
// child objects.
func (f *file) findJSONLines(text []byte, start int64, parent string) error {
	object := json.NewDecoder(bytes.NewReader(text[start:]))
	if _, err := object.Token(); err != nil {
		return err
	}
	for object.More() {
		token, err := object.Token()
		if err != nil {
			return err
		}
		key, _ := token.(string)
		if err := f.addLine(parent, key, lineAt(text, start+object.InputOffset())); err != nil {
			return err
		}
		var value json.RawMessage
		if err := object.Decode(&value); err != nil {
			return err
		}
		if start == 0 && key != "" && value[0] == '{' {
			if err := f.findJSONLines(text, object.InputOffset()-int64(len(value)), key); err != nil {
				return err
			}
		}
	}
	return nil
}
