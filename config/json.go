package config

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
)

func (f *file) parseJSON(text []byte) error {
	lineBefore := func(offset int64) int {
		return 1 + bytes.Count(text[:min(max(offset-1, 0), int64(len(text)))], []byte("\n"))
	}
	err := json.Unmarshal(text, &f.values)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok { // its text may quote a part of a password
		return fileError(fmt.Sprintf("syntax error near line %d; JSON needs an object with straight double quotes around keys, strings "+
			"and durations, and allows no comments or trailing commas", lineBefore(syntax.Offset)))
	}
	if err != nil {
		return fileError(`expected a JSON object whose numbers are in range; wrap a list of stores in {"stores": ...}`)
	}
	var keys [3]string // the latest key at each depth, where 1 is the top level
	tokens := jsontext.NewDecoder(bytes.NewReader(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for token, end := tokens.ReadToken(); end == nil && err == nil; token, end = tokens.ReadToken() {
		depth := tokens.StackDepth()
		kind, count := tokens.StackIndex(depth)
		if isKey := kind == '{' && count%2 == 1; isKey && depth < len(keys) {
			keys[depth] = token.String()
			err = f.addLine(keys[depth-1], keys[depth], lineBefore(tokens.InputOffset()))
		}
	}
	return err
}
