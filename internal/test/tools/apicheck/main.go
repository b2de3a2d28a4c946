// Command apicheck prints the incompatible API changes from an old source tree to a new one, one per
// line. It fails only if it cannot compare the trees.
//
// Usage:
//
//	apicheck PATTERN OLD_DIR NEW_DIR
//
// Unlike the apidiff command, it covers all modules of a workspace in one run, and it checks the
// fields and methods of internal types that public packages export through aliases.
package main

import (
	"fmt"
	"go/types"
	"log"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 4 {
		log.Fatal("usage: apicheck PATTERN OLD_DIR NEW_DIR")
	}
	// NeedDeps type-checks the source instead of compiling it. That is many times faster for the old
	// tree, whose dependencies are not in the build cache.
	before, err := load(os.Args[2], os.Args[1], packages.NeedImports|packages.NeedDeps)
	if err != nil {
		log.Fatal(err)
	}
	after, err := load(os.Args[3], os.Args[1], 0)
	if err != nil {
		log.Fatal(err)
	}
	for _, change := range incompatible(before, after) {
		fmt.Println(change)
	}
}

// api holds the importable packages of a source tree by import path.
type api map[string]*types.Package

func load(dir, pattern string, mode packages.LoadMode) (api, error) {
	loaded, err := packages.Load(&packages.Config{Dir: dir, Mode: mode | packages.NeedName | packages.NeedTypes}, pattern)
	if err != nil {
		return nil, err
	}
	if packages.PrintErrors(loaded) > 0 || len(loaded) == 0 {
		return nil, fmt.Errorf("cannot load %s in %s", pattern, dir)
	}
	all := api{}
	for _, p := range loaded {
		if p.Name != "main" && p.Types.Scope().Len() > 0 {
			all[p.PkgPath] = p.Types
		}
	}
	return all, nil
}

func isPublic(path string) bool { return !strings.Contains(path+"/", "/internal/") }

// aliased returns the qualified names of the types that public packages export through aliases.
func (a api) aliased() map[string]bool {
	names := map[string]bool{}
	for path, p := range a {
		for _, name := range p.Scope().Names() {
			if t, ok := p.Scope().Lookup(name).(*types.TypeName); ok && t.Exported() && t.IsAlias() && isPublic(path) {
				names[types.Unalias(t.Type()).String()] = true
			}
		}
	}
	return names
}

// subject finds T in apidiff messages such as "T.Field: removed" and "(*T).Method: removed".
var subject = regexp.MustCompile(`\w+`)

func incompatible(before, after api) []string {
	var changes []string
	aliased := before.aliased()
	for path, old := range before {
		if after[path] == nil {
			if isPublic(path) {
				changes = append(changes, path+": package removed")
			}
			continue
		}
		for _, c := range apidiff.Changes(old, after[path]).Changes {
			if !c.Compatible && (isPublic(path) || aliased[path+"."+subject.FindString(c.Message)]) {
				changes = append(changes, path+": "+c.Message)
			}
		}
	}
	slices.Sort(changes)
	return changes
}
