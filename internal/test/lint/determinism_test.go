package lint

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The test checks all of fsm, and what fsm uses from other packages of this module, directly or not. The rest of those
// packages doesn't run in Apply.
func TestStateMachinesAreDeterministic(t *testing.T) {
	c := newChecker(t)
	const format = `{{if not .Standard}}{{.ImportPath}}:{{join .GoFiles " "}}:{{.Dir}}{{end}}`
	for _, line := range goList(t, "-deps", "-f", format, "./fsm/...") {
		if !strings.HasPrefix(line, module) {
			continue
		}
		parts, sources := strings.SplitN(line, ":", 3), map[string]string{}
		for name := range strings.FieldsSeq(parts[1]) {
			file := filepath.Join(parts[2], name)
			sources[file] = testutil.ReadFile(t, file)
		}
		c.add(t, parts[0], sources)
	}
	for _, finding := range c.findings() {
		t.Error(finding)
	}
}

func TestOtherPackagesAreCheckedAsFarAsAStateMachineUsesThem(t *testing.T) {
	const shared = `package wire
		import "time"
		func FromMicros(us uint64) time.Duration { return time.Duration(us) * time.Microsecond }
		func RandomHoldID() { now() }
		func now() { time.Now() }
		type Op struct{}
		func (*Op) String() string { go func() {}(); return "" }`
	c := newChecker(t)
	for use, want := range map[string]string{
		"FromMicros":   "",
		"RandomHoldID": "wire.go:5: uses time.Now: use the cluster time in the entry",
		"Op{}":         "wire.go:7: starts a goroutine: do the work in Apply",
	} {
		clear(c.parts)
		c.add(t, module+"/internal/wire", map[string]string{"wire.go": shared})
		c.add(t, stateMachines, map[string]string{
			"x.go": `package fsm; import "` + module + `/internal/wire"; var _ = wire.` + use,
		})
		testutil.Equal(t, "the findings for "+use, strings.Join(c.findings(), "\n"), want)
	}
}

func TestNondeterministicCodeIsFound(t *testing.T) {
	c := newChecker(t)
	for _, tt := range []struct{ name, text, want string }{
		{"integers and slices", "func f(s []int) (n int) { for _, v := range s { n += v }; return n }", ""},
		{"clock", "import \"time\"\nvar _ = time.Now", "imports time: use the cluster time in the entry"},
		{"random numbers", "import \"math/rand/v2\"\nvar _ = rand.Int", "imports math/rand/v2"},
		{"environment", "import \"os\"\nvar _ = os.Getenv", "imports os"},
		{"float variable", "var x float64", "uses a float, which rounds"},
		{"float by inference", "func f() int { x := 0.5; return int(x) }", "uses a float"},
		{"float of a named type", "type t float32; func f(t) {}", "which rounds"},
		{"integer constant", "const second = int64(1e9)", ""},
		{"goroutine", "func f() { go f() }", "starts a goroutine"},
		{"select", "func f(c chan int) { select { case <-c: default: } }", "uses select, which chooses at random"},
		{"map order", "func f(m map[int]int) {\n\tfor range m {\n\t}\n}", "x.go:4: ranges over a map"},
		{"map behind a name", "type m map[int]int\nfunc f(m m) {\n\tfor range m {\n\t}\n}", "ranges over a map"},
		{"map iterator", "import \"maps\"\nfunc f(m map[int]int) { for range maps.Keys(m) { } }", "calls maps.Keys"},
		{"sorted map iterator", "import (\n\"maps\"\n\"slices\"\n)\n" +
			"func f(m map[int]int) []int { return slices.Sorted(maps.Keys(m)) }", ""},
		{"clone of a map", "import \"maps\"\nfunc f(m map[int]int) map[int]int { return maps.Clone(m) }", ""},
		{"map by reflection", "import \"reflect\"\nfunc f(v reflect.Value) { v.MapKeys() }", "calls v.MapKeys"},
		{"exempted map", "func f(m map[int]int) {\n\tfor range m { // order-free: a sum\n\t}\n}", ""},
		{"exempted from above", "func f(m map[int]int) {\n\t// order-free: a sum\n\tfor range m {\n\t}\n}", ""},
		{"exemption without a reason",
			"func f(m map[int]int) {\n\tfor range m { // order-free:\n\t}\n}", "ranges over a map"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			clear(c.parts)
			c.add(t, stateMachines, map[string]string{"x.go": "package fsm\n\n" + tt.text + "\n"})
			found := c.findings()
			if tt.want == "" {
				testutil.Equal(t, "findings", strings.Join(found, "\n"), "")
			} else if len(found) != 1 || !strings.Contains(found[0], tt.want) {
				t.Errorf("found %q, want %q", found, tt.want)
			}
		})
	}
}

const stateMachines = module + "/fsm"

// bannedImports maps packages that can make replicas diverge to the advice in the finding. Code outside fsm may
// import them, but what fsm uses must be pure; see isPure.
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

// mapWalk matches functions that iterate over a map. They are allowed inside slices.Sorted and similar functions.
var mapWalk = regexp.MustCompile(`^maps\.(Keys|Values|All)$|\.Map(Keys|Range)$`)

// orderFree matches the comment that allows a range over a map.
var orderFree = regexp.MustCompile(`order-free:\s*\S+`)

// checker finds code that can make replicas with the same log differ.
type checker struct {
	fset     *token.FileSet
	importer types.Importer
	parts    map[string]part // by "import path.name", or stateMachines
}

// part is code that is used or not as a whole: all of fsm, or else a function, a variable, or a type with its methods.
type part struct {
	found []string
	uses  []string // names of parts
}

func newChecker(t *testing.T) *checker {
	compiled := map[string]string{} // files with the types of each package
	const format = "{{.ImportPath}} {{.Export}}"
	for _, line := range goList(t, "-deps", "-export", "-f", format, "./fsm/...", "math/rand/v2") {
		path, file, _ := strings.Cut(line, " ")
		compiled[path] = file
	}
	fset := token.NewFileSet()
	open := func(path string) (io.ReadCloser, error) { return os.Open(compiled[path]) }
	return &checker{fset, importer.ForCompiler(fset, "gc", open), map[string]part{}}
}

// findings returns the findings in fsm and in all that it uses.
func (c *checker) findings() (found []string) {
	seen := map[string]bool{}
	for next := []string{stateMachines}; len(next) > 0; next = next[1:] {
		if name := next[0]; !seen[name] {
			seen[name] = true
			found, next = append(found, c.parts[name].found...), append(next, c.parts[name].uses...)
		}
	}
	return found
}

// add checks one package. sources has its files by name.
func (c *checker) add(t *testing.T, path string, sources map[string]string) {
	var files []*ast.File
	for name, text := range sources {
		f, err := parser.ParseFile(c.fset, name, text, parser.ParseComments)
		testutil.Must(t, err)
		files = append(files, f)
	}
	info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}
	_, err := (&types.Config{Importer: c.importer}).Check(path, c.fset, files, info)
	testutil.Must(t, err)
	for _, f := range files {
		if strings.HasPrefix(path, stateMachines) {
			c.check(stateMachines, f, f, info)
			continue
		}
		ast.Inspect(f, func(n ast.Node) bool {
			names := declaredNames(n)
			for _, name := range names {
				c.check(path+"."+name.Name, f, n, info)
			}
			return names == nil
		})
	}
}

// declaredNames returns the names that n declares. For a method, it returns the name of its type.
func declaredNames(n ast.Node) []*ast.Ident {
	switch n := n.(type) {
	case *ast.ValueSpec:
		return n.Names
	case *ast.TypeSpec:
		return []*ast.Ident{n.Name}
	case *ast.FuncDecl:
		if n.Recv == nil {
			return []*ast.Ident{n.Name}
		}
		for receiver := range ast.Preorder(n.Recv.List[0].Type) {
			if name, ok := receiver.(*ast.Ident); ok {
				return []*ast.Ident{name}
			}
		}
	}
	return nil
}

// check adds code from the file f to a part.
func (c *checker) check(partName string, f *ast.File, code ast.Node, info *types.Info) {
	found, uses := c.parts[partName].found, c.parts[partName].uses
	report := func(n ast.Node, problem string) {
		p := c.fset.Position(n.Pos())
		found = append(found, fmt.Sprintf("%s:%d: %s", p.Filename, p.Line, problem))
	}
	exempt := map[int]bool{} // lines with an order-free comment, and the next ones
	for _, group := range f.Comments {
		if orderFree.MatchString(group.Text()) {
			end := c.fset.Position(group.End()).Line
			exempt[end], exempt[end+1] = true, true
		}
	}
	reportOrder := func(n ast.Node, problem string) {
		if !exempt[c.fset.Position(n.Pos()).Line] {
			report(n, problem+`, whose order is random: sort it, or add a comment "order-free: why"`)
		}
	}
	sorted := map[ast.Expr]bool{} // calls whose result is sorted
	ast.Inspect(code, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			if o := info.Uses[n]; o != nil && o.Pkg() != nil && o.Parent() == o.Pkg().Scope() {
				name := o.Pkg().Path() + "." + o.Name()
				uses = append(uses, name)
				if advice := bannedImports[o.Pkg().Path()]; advice != "" && partName != stateMachines && !isPure(o) {
					report(n, "uses "+name+": "+advice)
				}
			}
		case *ast.ImportSpec:
			if path := strings.Trim(n.Path.Value, `"`); bannedImports[path] != "" {
				report(n, "imports "+path+": "+bannedImports[path])
			}
		case *ast.GoStmt:
			report(n, "starts a goroutine: do the work in Apply")
		case *ast.SelectStmt:
			report(n, "uses select, which chooses at random: don't use channels")
		case *ast.RangeStmt:
			if _, isMap := info.TypeOf(n.X).Underlying().(*types.Map); isMap {
				reportOrder(n, "ranges over a map")
			}
		case *ast.CallExpr:
			switch name := types.ExprString(n.Fun); {
			case strings.HasPrefix(name, "slices.Sorted"):
				sorted[n.Args[0]] = true
			case mapWalk.MatchString(name) && !sorted[n]:
				reportOrder(n, "calls "+name)
			}
		}
		if e, ok := n.(ast.Expr); ok && isFloat(info.Types[e].Type) {
			report(e, "uses a float, which rounds: use integers, and math/bits for large products")
		}
		return true
	})
	c.parts[partName] = part{slices.Compact(found), uses}
}

// isPure reports whether something from a banned package is the same on every node.
func isPure(o types.Object) bool {
	switch o.(type) {
	case *types.TypeName, *types.Const:
		return o.Pkg().Path() == "time"
	}
	return o.Name() == "ParseDuration" || o.Name() == "Date" || o.Name() == "UTC"
}

func isFloat(t types.Type) bool {
	if t == nil {
		return false
	}
	b, ok := t.Underlying().(*types.Basic)
	return ok && b.Info()&(types.IsFloat|types.IsComplex) != 0
}
