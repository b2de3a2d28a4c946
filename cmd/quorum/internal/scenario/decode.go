package scenario

import (
	"encoding"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// field is a YAML value and its path, such as faults[0].for. The library's decoder is not used for
// collections, because its errors name Go types instead of fields.
type field struct {
	*yaml.Node
	path string
}

func (f field) child(n *yaml.Node, suffix string) field {
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	return field{n, strings.TrimPrefix(f.path+suffix, ".")}
}

func (f field) errorf(format string, args ...any) error {
	return fmt.Errorf("line %d: %s%w", f.Line, strings.TrimPrefix(f.path+": ", ": "), fmt.Errorf(format, args...))
}

// decode stores the value in the variable that target points to. A null value leaves it unchanged.
func (f field) decode(target any) error {
	v := reflect.ValueOf(target).Elem()
	custom, isCustom := target.(interface{ decode(field) error })
	text, isText := target.(encoding.TextUnmarshaler)
	switch {
	case isNull(f.Node):
	case isCustom:
		return custom.decode(f)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return f.decode(v.Interface())
	case v.Kind() == reflect.Struct:
		return f.decodeStruct(v)
	case v.Kind() == reflect.Slice:
		return f.decodeSlice(v)
	case f.Kind != yaml.ScalarNode:
		return f.errorf("expected a single value, not a list or mapping")
	case isText:
		if err := text.UnmarshalText([]byte(f.Value)); err != nil {
			return f.errorf("%w", err)
		}
	case v.Kind() == reflect.String:
		v.SetString(f.Value)
	case (&yaml.Node{Kind: yaml.ScalarNode, Value: f.Value}).Decode(target) == nil: // ignores quotes
	case v.Kind() == reflect.Bool:
		return f.errorf("%.64q is neither true nor false", f.Value)
	default:
		return f.errorf("%.64q is not a non-negative integer", f.Value)
	}
	return nil
}

func (f field) decodeSlice(v reflect.Value) error {
	if f.Kind != yaml.SequenceNode {
		return f.errorf("expected a list")
	}
	v.Set(reflect.MakeSlice(v.Type(), len(f.Content), len(f.Content)))
	for i, n := range f.Content {
		if err := f.child(n, fmt.Sprintf("[%d]", i)).decode(v.Index(i).Addr().Interface()); err != nil {
			return err
		}
	}
	return nil
}

func (f field) decodeStruct(v reflect.Value) error {
	if f.Kind != yaml.MappingNode {
		return f.errorf("expected a mapping of fields")
	}
	if err := f.decodeMerged(v); err != nil {
		return err
	}
	fields, lines := reflect.VisibleFields(v.Type()), map[string]int{}
	for pair := range slices.Chunk(f.Content, 2) {
		key := f.child(pair[0], "")
		i := slices.IndexFunc(fields, func(s reflect.StructField) bool { return s.IsExported() && s.Tag.Get("yaml") == key.Value })
		switch {
		case key.Tag == "!!merge":
			continue
		case i < 0:
			return key.errorf("unknown field %.64q", key.Value)
		case lines[key.Value] > 0:
			return key.errorf("field %q is already defined on line %d", key.Value, lines[key.Value])
		}
		lines[key.Value] = key.Line
		v.Field(i).SetZero() // overrides a merged value
		if err := f.child(pair[1], "."+key.Value).decode(v.Field(i).Addr().Interface()); err != nil {
			return err
		}
	}
	return nil
}

// decodeMerged decodes the mappings that a mapping includes with the key "<<".
func (f field) decodeMerged(v reflect.Value) error {
	for pair := range slices.Chunk(f.Content, 2) {
		if pair[0].Tag != "!!merge" {
			continue
		}
		merged := pair[1:]
		if pair[1].Kind == yaml.SequenceNode {
			merged = pair[1].Content
		}
		for _, n := range slices.Backward(merged) { // earlier mappings take precedence
			if err := f.child(n, "").decodeStruct(v); err != nil {
				return err
			}
		}
	}
	return nil
}
