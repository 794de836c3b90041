package lint

import (
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const frozenList = "testdata/frozen.txt"

// These packages exist to define formats, and the recorded data of each format tests their results. Recordings can't
// show that a check has become stricter, so the list has only their checks and bounds.
var (
	formatPackage = regexp.MustCompile(`^(internal/(cluster/fair|policy|wire|wire/(codec|formats|tokenmath))|snapshot)\.`)
	checkOrBound  = regexp.MustCompile(`\.([cC]heck|supported|[mM]ax|[mM]in|IsNamePart)\w*$`)
)

// A replica replays old entries with today's code. If that code rejects more than it did, or computes something else,
// an upgraded node stops at its own log or disagrees with the others.
func TestCodeThatStateMachinesBorrowIsFrozen(t *testing.T) {
	listed := map[string]string{}
	for line := range strings.Lines(testutil.ReadFile(t, frozenList)) {
		if name, version, ok := strings.Cut(strings.TrimSpace(line), " "); ok && name != "#" {
			listed[name] = version
		}
	}
	all := declarations{}
	for _, p := range loadStateMachines(t) {
		all.add(p)
	}
	users := all.usersFrom("fsm")
	for _, name := range slices.Sorted(maps.Keys(users)) {
		version := all.get(name).version()
		if version == "" || formatPackage.MatchString(name) && !checkOrBound.MatchString(name) {
			continue
		}
		way := name
		for user := users[name]; user != ""; user = users[user] {
			way = user + " → " + way
		}
		if old, ok := listed[name]; !ok {
			t.Errorf("a state machine now depends on %s (%s). If that may ever change, give fsm its own copy. "+
				"Otherwise add this line to %s:\n%s %s", name, way, frozenList, name, version)
		} else if old != version {
			t.Errorf("%s has changed, but replicas run it on old entries (%s). Read the top of %s. "+
				"If the change is safe, its line becomes:\n%s %s", name, way, frozenList, name, version)
		}
		delete(listed, name)
	}
	for name := range listed {
		t.Errorf("no state machine depends on %s; remove it from %s", name, frozenList)
	}
}

// typedPackage is a package of this module, without comments and tests.
type typedPackage struct {
	dir   string
	files []*ast.File
	info  *types.Info
}

// loadStateMachines returns the packages of fsm, and those of this module that they depend on.
func loadStateMachines(t *testing.T) (packages []typedPackage) {
	c := newChecker(t)
	for _, line := range goList(t, "-deps", "-f", `{{.ImportPath}} {{join .GoFiles " "}}`, "./fsm/...") {
		path, names, _ := strings.Cut(line, " ")
		dir, ours := strings.CutPrefix(path, module+"/")
		if !ours {
			continue
		}
		p := typedPackage{dir: dir, info: &types.Info{
			Types: map[ast.Expr]types.TypeAndValue{},
			Defs:  map[*ast.Ident]types.Object{},
			Uses:  map[*ast.Ident]types.Object{},
		}}
		for name := range strings.FieldsSeq(names) {
			f, err := parser.ParseFile(c.fset, filepath.Join(root, dir, name), nil, 0)
			testutil.Must(t, err)
			p.files = append(p.files, f)
		}
		_, err := (&types.Config{Importer: c.importer}).Check(path, c.fset, p.files, p.info)
		testutil.Must(t, err)
		packages = append(packages, p)
	}
	return packages
}

// nameOf returns a name such as "api.CheckKey" or "api.Bytes.String", or "api.{Key}" for all fields of a package
// that have this name. It returns "" for a local name, and for one from another module.
func nameOf(o types.Object) string {
	if o == nil || o.Pkg() == nil || !strings.HasPrefix(o.Pkg().Path(), module+"/") {
		return ""
	}
	dir := strings.TrimPrefix(o.Pkg().Path(), module+"/")
	if f, ok := o.(*types.Func); ok && f.Signature().Recv() != nil {
		receiver := types.TypeString(f.Signature().Recv().Type(), func(*types.Package) string { return "" })
		receiver, _, _ = strings.Cut(strings.TrimPrefix(receiver, "*"), "[")
		return dir + "." + receiver + "." + o.Name()
	}
	if isField(o) {
		return dir + ".{" + o.Name() + "}"
	}
	if o.Parent() == o.Pkg().Scope() {
		return dir + "." + o.Name()
	}
	return ""
}

func isField(o types.Object) bool {
	v, ok := o.(*types.Var)
	return ok && v.IsField()
}

// declarations has all of fsm under the name "fsm", and the rest by [nameOf].
type declarations map[string]*declaration

type declaration struct {
	uses  []string
	code  []byte // the syntax of a function or a variable
	value string // of a numeric constant
}

// version returns what the list says about d. It is "" for types and string constants.
func (d *declaration) version() string {
	if d.code == nil {
		return d.value
	}
	return fmt.Sprintf("#%.4x", sha256.Sum256(d.code))
}

func (all declarations) get(name string) *declaration {
	if all[name] == nil {
		all[name] = new(declaration)
	}
	return all[name]
}

// usersFrom returns all that start uses, directly or not, each with its user on a shortest way from start.
func (all declarations) usersFrom(start string) map[string]string {
	users := map[string]string{start: ""}
	for next := []string{start}; len(next) > 0; next = next[1:] {
		for _, name := range all.get(next[0]).uses {
			if _, seen := users[name]; !seen {
				users[name] = next[0]
				next = append(next, name)
			}
		}
	}
	return users
}

func (all declarations) add(p typedPackage) {
	for _, f := range p.files {
		if p.dir == "fsm" || strings.HasPrefix(p.dir, "fsm/") {
			all.addUses("fsm", f, p.info)
			continue
		}
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				name := nameOf(p.info.Defs[n.Name])
				all.addUses(name, n, p.info)
				all.addCode(name, n.Body)
			case *ast.TypeSpec:
				name := nameOf(p.info.Defs[n.Name])
				all.addUses(name, n, p.info)
				d := all.get(name) // the catalog's entries are JSON, and encoding/json calls these methods
				d.uses = append(d.uses, name+".MarshalJSON", name+".UnmarshalJSON")
				d.uses = append(d.uses, name+".MarshalText", name+".UnmarshalText")
			case *ast.ValueSpec:
				for _, id := range n.Names {
					all.addValue(p.info.Defs[id], n, p.info)
				}
			default:
				return true
			}
			return false
		})
	}
}

// addValue adds a constant or a variable. Each named column of a table counts as a declaration of its own, because
// fsm uses only some: it gets and sets the values in settings.All, but parses none.
func (all declarations) addValue(o types.Object, spec *ast.ValueSpec, info *types.Info) {
	name := nameOf(o)
	if c, ok := o.(*types.Const); ok {
		if c.Val().Kind() != constant.String {
			all.get(name).value = c.Val().ExactString()
		}
		return
	}
	ast.Inspect(spec, func(n ast.Node) bool {
		cell, ok := n.(*ast.KeyValueExpr)
		if !ok {
			return true
		}
		if key, ok := cell.Key.(*ast.Ident); ok && isField(info.Uses[key]) && info.Uses[key].Pkg() == o.Pkg() {
			all.addUses(nameOf(info.Uses[key]), cell.Value, info)
			all.addCode(nameOf(info.Uses[key]), cell.Value)
			cell.Key, cell.Value = ast.NewIdent("_"), ast.NewIdent("_")
		}
		return true
	})
	all.addUses(name, spec, info)
	all.addCode(name, spec)
}

func (all declarations) addUses(name string, code ast.Node, info *types.Info) {
	d := all.get(name)
	for n := range ast.Preorder(code) {
		if id, ok := n.(*ast.Ident); ok && nameOf(info.Uses[id]) != "" {
			d.uses = append(d.uses, nameOf(info.Uses[id]))
		}
	}
}

// addCode records the syntax of code, but not its layout.
func (all declarations) addCode(name string, code ast.Node) {
	d := all.get(name)
	ast.Inspect(code, func(n ast.Node) bool {
		text, operator := "", token.ILLEGAL
		switch n := n.(type) {
		case *ast.Ident:
			text = n.Name
		case *ast.BasicLit:
			text = n.Value
		case *ast.BinaryExpr:
			operator = n.Op
		case *ast.UnaryExpr:
			operator = n.Op
		case *ast.AssignStmt:
			operator = n.Tok
		case *ast.IncDecStmt:
			operator = n.Tok
		case *ast.BranchStmt:
			operator = n.Tok
		case *ast.SliceExpr:
			text = types.ExprString(n) // s[:i] and s[i:] have the same children
		}
		d.code = fmt.Appendf(d.code, "%T %s %s\n", n, text, operator)
		return true
	})
}
