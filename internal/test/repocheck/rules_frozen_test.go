package repocheck

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// frozenFile lists the internal packages and symbols that released modules use. Each line holds a
// package's path below internal, or a symbol and its type. TestUpdateFrozenList writes it.
const frozenFile = "internal/test/repocheck/testdata/frozen.txt"

const internalPrefix = rootModule + "/internal/"

// storeTestImports lists the internal packages that the tests of store modules may import in
// addition to storeImports.
var storeTestImports = []string{"internal/acceptance", "internal/rwtest", "internal/soak", "internal/testserver"}

func TestRulesStoreModulesImportNoFurtherInternalPackage(t *testing.T) {
	for _, s := range sources(t) {
		if !matchesDir("stores", s.dir) || !inNestedModule(s.dir) {
			continue
		}
		for _, spec := range s.file.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value)
			if strings.HasPrefix(imported, internalPrefix) && !slices.Contains(slices.Concat(storeImports, storeTestImports), dirOf(imported)) {
				t.Errorf("%s:%d: must not import %s, because the next release would freeze it; use a package in storeImports", s.path, s.line(spec), imported)
			}
		}
	}
}

func TestRulesFrozenPackagesSaySo(t *testing.T) {
	marked := map[string]bool{}
	for _, s := range sources(t) {
		if !s.test && strings.Contains(s.file.Doc.Text(), "Frozen:") {
			marked[s.dir] = true
		}
	}
	for name := range readFrozen(t) {
		if !strings.Contains(name, ".") && !marked["internal/"+name] {
			t.Errorf(`released modules import internal/%s: it must exist, and its package comment must have a "Frozen:" line`, name)
		}
	}
}

func TestRulesFrozenSymbolsAreUnchanged(t *testing.T) {
	frozen := readFrozen(t)
	for _, problem := range loadSymbols(t, frozen).changes(frozen) {
		t.Errorf(`%s, but released modules use it; see "Frozen packages" in CONTRIBUTING.md`, problem)
	}
}

func TestRulesFrozenCheckDetectsChanges(t *testing.T) {
	const released = `package p
		const Max = 1
		type ID uint64
		type Old struct{ Owner ID }
		func (Old) Next(n int) []*Old
		type Backend interface{ Get(key string) Old }
		type Box[T any] struct{ Send func(T) }
		func (*Box[T]) Copy() Box[T]
		func Apply(Old, Box[int]) error`
	compile := func(text string) symbolTable {
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, "p.go", text, 0)
		if err != nil {
			t.Fatal(err)
		}
		p, err := (&types.Config{IgnoreFuncBodies: true}).Check(internalPrefix+"p", fset, []*ast.File{file}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return symbolTable{"p": p}
	}
	frozen, table := map[string]string{}, compile(released)
	for _, name := range []string{"p.Max", "p.ID", "p.Old", "p.Old.Owner", "p.Old.Next", "p.Backend", "p.Box.Send", "p.Box.Copy", "p.Apply"} {
		frozen[name] = table.describe(name)
	}
	for _, c := range []struct{ name, from, to, add, reported string }{
		{"type renamed with an alias", "Old", "New", "type Old = New", ""},
		{"generic type renamed with an alias", "Box", "Cell", "type Box[V any] = Cell[V]", ""},
		{"parameter renamed", "key string", "name string", "", ""},
		{"field added", "Owner ID", "Owner, Other ID", "", ""},
		{"type renamed", "Old", "New", "", "p.Old was removed"},
		{"type renamed and redefined", "Old", "New", "type Old New", "p.Apply changed"},
		{"function removed", "Apply", "apply", "", "p.Apply was removed"},
		{"field removed", "Owner", "Holder", "", "p.Old.Owner was removed"},
		{"field type changed", "Owner ID", "Owner uint64", "", "p.Old.Owner changed"},
		{"generic field changed", "func(T)", "func(*T)", "", "p.Box.Send changed"},
		{"parameter type changed", "n int", "n int64", "", "p.Old.Next changed"},
		{"receiver changed", "func (Old)", "func (*Old)", "", "p.Old.Next changed"},
		{"underlying type changed", "uint64", "string", "", "p.ID changed"},
		{"constant became a variable", "const", "var", "", "p.Max changed"},
		{"interface gained a method", "interface{", "interface{ Put();", "", "p.Backend changed"},
	} {
		got := strings.Join(compile(strings.ReplaceAll(released, c.from, c.to)+"\n"+c.add).changes(frozen), "\n")
		if !strings.Contains(got, c.reported) || c.reported == "" && got != "" {
			t.Errorf("%s: reported %q, want %q", c.name, got, c.reported)
		}
	}
}

// readFrozen maps the symbols in frozenFile to their types, and the packages to "".
func readFrozen(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile(frozenFile)
	if err != nil {
		t.Fatal(err)
	}
	frozen := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if name, description, _ := strings.Cut(strings.TrimSpace(line), " "); name != "#" {
			frozen[name] = description
		}
	}
	return frozen
}

// symbolTable holds internal packages by their path below internal.
type symbolTable map[string]*types.Package

// loadSymbols compiles the current version of the packages that have frozen symbols.
func loadSymbols(t *testing.T, frozen map[string]string) symbolTable {
	t.Helper()
	patterns := map[string]bool{}
	for name := range frozen {
		if pkg, _, ok := strings.Cut(name, "."); ok {
			patterns[internalPrefix+pkg] = true
		}
	}
	table := symbolTable{}
	for dir, p := range exports(t, ".", slices.Sorted(maps.Keys(patterns))...) {
		table[strings.TrimPrefix(dir, "internal/")] = p
	}
	return table
}

var qualifiedName = regexp.MustCompile(`[\w/]+\.\w+`)

// changes describes the frozen symbols that are missing from the table or have another type.
func (table symbolTable) changes(frozen map[string]string) []string {
	var problems []string
	for _, name := range slices.Sorted(maps.Keys(frozen)) {
		if frozen[name] == "" {
			continue // a package
		}
		// A recorded type name may have become an alias.
		want := qualifiedName.ReplaceAllStringFunc(frozen[name], func(name string) string {
			if alias, ok := table.lookup(name).(*types.TypeName); ok && alias.IsAlias() {
				text := typeText(alias.Type())
				if generic, ok := alias.Type().(*types.Alias); ok && generic.TypeParams().Len() > 0 {
					text, _, _ = strings.Cut(text, "[") // the recorded type arguments follow the name
				}
				return text
			}
			return name
		})
		if got := table.describe(name); got == "" {
			problems = append(problems, name+" was removed")
		} else if got != want {
			problems = append(problems, fmt.Sprintf("%s changed from %q to %q", name, want, got))
		}
	}
	return problems
}

// lookup returns the object for "package.Name", or nil.
func (table symbolTable) lookup(name string) types.Object {
	if pkg, name, _ := strings.Cut(name, "."); table[pkg] != nil {
		return table[pkg].Scope().Lookup(name)
	}
	return nil
}

// describe returns the type of "package.Name" or "package.Type.Member", or "" if it does not exist.
func (table symbolTable) describe(name string) string {
	if member := path.Ext(name); strings.Count(name, ".") == 2 {
		owner := table.lookup(strings.TrimSuffix(name, member))
		if owner == nil {
			return ""
		}
		if o, _, _ := types.LookupFieldOrMethod(owner.Type(), false, nil, member[1:]); o != nil {
			return typeText(o.Type())
		}
		if o, _, _ := types.LookupFieldOrMethod(owner.Type(), true, nil, member[1:]); o != nil {
			return "pointer " + typeText(o.Type())
		}
		return ""
	}
	switch o := table.lookup(name).(type) {
	case nil:
		return ""
	case *types.Const:
		return "const " + typeText(o.Type())
	case *types.TypeName:
		if _, ok := o.Type().Underlying().(*types.Struct); ok {
			return "type struct" // the fields in use have their own lines
		}
		return "type " + typeText(o.Type().Underlying())
	default:
		return typeText(o.Type())
	}
}

// typeText formats a type without aliases and parameter names, which callers cannot observe.
func typeText(t types.Type) string {
	list := func(n int, at func(int) string) string {
		parts := make([]string, n)
		for i := range parts {
			parts[i] = at(i)
		}
		return strings.Join(parts, ", ")
	}
	tuple := func(t *types.Tuple) string {
		return list(t.Len(), func(i int) string { return typeText(t.At(i).Type()) })
	}
	switch t := types.Unalias(t).(type) {
	case *types.Pointer:
		return "*" + typeText(t.Elem())
	case *types.Slice:
		return "[]" + typeText(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), typeText(t.Elem()))
	case *types.Map:
		return fmt.Sprintf("map[%s]%s", typeText(t.Key()), typeText(t.Elem()))
	case *types.Chan:
		return map[types.ChanDir]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + typeText(t.Elem())
	case *types.TypeParam:
		return fmt.Sprintf("T%d", t.Index())
	case *types.Signature:
		text := tuple(t.Params())
		if t.Variadic() {
			text += "..."
		}
		return strings.TrimSuffix(fmt.Sprintf("func(%s) (%s)", text, tuple(t.Results())), " ()")
	case *types.Interface:
		return "interface{" + list(t.NumMethods(), func(i int) string { return t.Method(i).Name() + " " + typeText(t.Method(i).Type()) }) + "}"
	case *types.Named:
		text := t.Obj().Name()
		if p := t.Obj().Pkg(); p != nil {
			text = strings.TrimPrefix(strings.TrimPrefix(p.Path(), internalPrefix), path.Dir(rootModule)+"/") + "." + text
		}
		if args := t.TypeArgs(); args.Len() > 0 {
			text += "[" + list(args.Len(), func(i int) string { return typeText(args.At(i)) }) + "]"
		}
		return text
	default:
		return t.String()
	}
}
