package repocheck

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"testing"
)

// pure lists the packages that must be deterministic for a given seed.
var pure = []string{"internal/protocol/core", "internal/protocol/register", "internal/protocol/model", "internal/sim", "quorumsim"}

// watchdog is exempt because it only terminates hung programs and cannot affect a run.
const watchdog = "quorumsim/watchdog.go"

// waits matches calls that read or wait for real time.
var waits = regexp.MustCompile(`^time\.(Now|Since|Until|After|AfterFunc|Sleep|Tick|NewTimer|NewTicker)$`)

// globalRand matches calls to the unseeded global random source.
var globalRand = regexp.MustCompile(`^rand\.(Int|Uint|Float|Perm|Shuffle|N$|Exp|Norm|Read)`)

// Pure packages must be deterministic. Detecting map iteration needs type information; see
// TestRulesPurePackagesDoNotRangeOverMaps.
func TestRulesPurePackagesAreDeterministic(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || !slices.Contains(pure, s.dir) || s.path == watchdog {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				t.Errorf("%s:%d: a go statement: return a command and let the driver start it", s.path, s.line(n))
			case *ast.SelectStmt, *ast.ChanType:
				t.Errorf("%s:%d: a channel: return a command and let the driver wait", s.path, s.line(n))
			case *ast.SelectorExpr:
				switch name := selector(n); {
				case waits.MatchString(name):
					t.Errorf("%s:%d: %s: pass the time as an argument", s.path, s.line(n), name)
				case globalRand.MatchString(name):
					t.Errorf("%s:%d: %s: use the seeded source of randomness", s.path, s.line(n), name)
				}
			}
			return true
		})
	}
}

// Map iteration order is random, which would make seeds irreproducible.
func TestRulesPurePackagesDoNotRangeOverMaps(t *testing.T) {
	var patterns []string
	for _, dir := range pure {
		patterns = append(patterns, rootModule+"/"+dir)
	}
	p := load(t, ".", patterns...)
	for _, l := range p.packages {
		files, info := p.parse(t, l)
		for _, file := range files {
			ast.Inspect(file, func(n ast.Node) bool {
				loop, ok := n.(*ast.RangeStmt)
				if !ok {
					return true
				}
				if _, isMap := info.TypeOf(loop.X).Underlying().(*types.Map); isMap {
					t.Errorf("%s: range over a map: keep a sorted slice", p.fset.Position(n.Pos()))
				}
				return true
			})
		}
	}
}
