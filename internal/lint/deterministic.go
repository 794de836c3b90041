package lint

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
)

// bannedImports maps packages that can make replicas diverge to the advice in the finding.
var bannedImports = map[string]string{
	"time":         "use the cluster time in the entry",
	"math/rand":    "use random values from the entry",
	"math/rand/v2": "use random values from the entry",
	"crypto/rand":  "use random values from the entry",
	"hash/maphash": "its seed is different in each process; use a fixed hash",
	"os":           "the environment is different on each node",
	"net":          "the environment is different on each node",
	"runtime":      "its results are different on each node",
}

// mapWalks lists functions that iterate over a map. They are allowed inside slices.Sorted and similar
// functions.
var mapWalks = map[string]bool{
	"maps.Keys": true, "maps.Values": true, "maps.All": true,
	"(reflect.Value).MapRange": true, "(reflect.Value).MapKeys": true,
	"(reflect.Value).Seq": true, "(reflect.Value).Seq2": true,
}

// orderFree matches the comment that allows a range over a map.
var orderFree = regexp.MustCompile(`order-free:\s*\S+`)

// findNondeterminism finds code that can make replicas with the same log differ.
func findNondeterminism(t *tree, p *pkg) ([]string, error) {
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
	conf := types.Config{Importer: t.importer}
	if _, err := conf.Check(module+"/"+p.dir, t.fset, p.files, info); err != nil {
		return nil, err
	}
	var found []string
	for _, f := range p.files {
		found = append(found, checkFile(t, f, info)...)
	}
	return found, nil
}

// checkFile finds the nondeterministic code in one file.
func checkFile(t *tree, f *ast.File, info *types.Info) (found []string) {
	report := func(pos token.Pos, format string, args ...any) {
		found = append(found, t.finding(pos, format, args...))
	}
	for _, spec := range f.Imports {
		path, _ := strconv.Unquote(spec.Path.Value)
		if why, banned := bannedImports[path]; banned {
			report(spec.Pos(), "a state machine imports %s: %s", path, why)
		}
	}
	exempted := map[int]bool{} // lines with an order-free comment, and the next ones
	for _, group := range f.Comments {
		if orderFree.MatchString(group.Text()) {
			end := t.fset.Position(group.End()).Line
			exempted[end], exempted[end+1] = true, true
		}
	}
	floats := map[int]bool{}      // lines that were reported
	sorted := map[ast.Expr]bool{} // calls whose result is sorted
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.GoStmt:
			report(n.Pos(), "a state machine starts a goroutine: do the work in Apply")
		case *ast.SelectStmt:
			report(n.Pos(), "a state machine uses select, which chooses at random: don't use channels")
		case *ast.RangeStmt:
			if tv := info.Types[n.X]; tv.Type != nil && mayBeMap(tv.Type) && !exempted[t.fset.Position(n.Pos()).Line] {
				report(n.Pos(), "a state machine ranges over a map, "+randomOrderAdvice)
			}
		case *ast.CallExpr:
			name := callee(info, n)
			if strings.HasPrefix(name, "slices.Sorted") && len(n.Args) > 0 {
				sorted[n.Args[0]] = true
			}
			if mapWalks[name] && !sorted[n] && !exempted[t.fset.Position(n.Pos()).Line] {
				report(n.Pos(), "a state machine calls %s, "+randomOrderAdvice, name)
			}
		}
		if e, ok := n.(ast.Expr); ok {
			line := t.fset.Position(e.Pos()).Line
			if tv := info.Types[e]; tv.Type != nil && isFloat(tv.Type) && !floats[line] {
				floats[line] = true
				report(e.Pos(), "a state machine uses a %s, which rounds: use integers, and math/bits for large products", tv.Type)
			}
		}
		return true
	})
	return found
}

const randomOrderAdvice = "whose order is random: use slices.Sorted(maps.Keys(m)), " +
	"or explain why the order doesn't matter with \"// order-free: why\""

// callee returns the full name of the called function, or "".
func callee(info *types.Info, call *ast.CallExpr) string {
	fun := call.Fun
	if index, ok := fun.(*ast.IndexExpr); ok { // with type arguments
		fun = index.X
	} else if index, ok := fun.(*ast.IndexListExpr); ok {
		fun = index.X
	}
	var id *ast.Ident
	switch f := fun.(type) {
	case *ast.Ident:
		id = f
	case *ast.SelectorExpr:
		id = f.Sel
	default:
		return ""
	}
	if f, ok := info.Uses[id].(*types.Func); ok {
		return f.FullName()
	}
	return ""
}

func mayBeMap(t types.Type) bool {
	switch t := t.Underlying().(type) {
	case *types.Map:
		return true
	case *types.Interface: // of a type parameter
		for i := range t.NumEmbeddeds() {
			if u, ok := t.EmbeddedType(i).(*types.Union); ok {
				for j := range u.Len() {
					if mayBeMap(u.Term(j).Type()) {
						return true
					}
				}
			}
		}
	}
	return false
}

func isFloat(t types.Type) bool {
	b, ok := t.Underlying().(*types.Basic)
	return ok && b.Info()&(types.IsFloat|types.IsComplex) != 0
}

// openExportData compiles a package if needed, and opens the description of its types.
func openExportData(path string) (io.ReadCloser, error) {
	cmd := exec.Command("go", "list", "-export", "-f", "{{.Export}}", path)
	cmd.Stderr = os.Stderr
	file, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", cmd, err)
	}
	return os.Open(strings.TrimSpace(string(file)))
}
