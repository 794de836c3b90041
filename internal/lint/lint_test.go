package lint

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/rlstore/rlstore/internal/testutil"
)

const root = "../.."

func loadRepo(t *testing.T) *tree {
	t.Helper()
	tr, err := load(os.DirFS(root))
	testutil.Must(t, err)
	if len(tr.pkgs) < 5 {
		t.Fatalf("found %d packages under %s", len(tr.pkgs), root)
	}
	return tr
}

func TestImportsPointDown(t *testing.T) {
	for _, f := range findBadImports(loadRepo(t)) {
		t.Error(f)
	}
}

func TestEveryPackageHasAComment(t *testing.T) {
	for _, f := range findUndocumented(loadRepo(t)) {
		t.Error(f)
	}
}

func TestStateMachinesAreDeterministic(t *testing.T) {
	tr, checked := loadRepo(t), 0
	for _, p := range tr.pkgs {
		if p.dir != "fsm" && !strings.HasPrefix(p.dir, "fsm/") {
			continue
		}
		checked++
		found, err := findNondeterminism(tr, p)
		testutil.Must(t, err)
		for _, f := range found {
			t.Error(f)
		}
	}
	if checked < 3 {
		t.Fatalf("only %d packages of state machines were checked", checked)
	}
}

// loadFiles returns a module with these files.
func loadFiles(t *testing.T, files map[string]string) *tree {
	t.Helper()
	fsys := fstest.MapFS{}
	for name, text := range files {
		fsys[name] = &fstest.MapFile{Data: []byte(text)}
	}
	tr, err := load(fsys)
	testutil.Must(t, err)
	return tr
}

// expectFinding checks that there is one finding that contains want, or none if want is "".
func expectFinding(t *testing.T, found []string, want string) {
	t.Helper()
	if want == "" && len(found) != 0 {
		t.Errorf("found %q, want nothing", found)
	}
	if want != "" && (len(found) != 1 || !strings.Contains(found[0], want)) {
		t.Errorf("found %q, want one with %q", found, want)
	}
}

func TestWrongImportsAreFound(t *testing.T) {
	const ours = module + "/"
	for _, tt := range []struct{ dir, imports, want string }{
		{"internal/limiter", ours + "api", ""},
		{"internal/limiter", "github.com/hashicorp/raft", ""},
		{"internal/limiter", ours + "raftnode", "internal/limiter/x.go:3: internal/limiter imports " + ours + "raftnode: imports must point down"},
		{"internal/limiter", ours + "fsm", "imports must point down"}, // the same level
		{"raftnode", ours + "internal/poll", ""},                      // level 0
		{"raftnode", ours + "internal/limiter", "it may only import"},
		{"client", ours + "internal/poll", "it may only import"},
		{"client", "net/http", ""},
		{"client", "gopkg.in/yaml.v3", "every importer would get this dependency"},
		{"client/rlhttp", ours + "client", ""}, // the same layer
		{"client/rlhttp", ours + "client/rltest", "imports must point down"},
		{"attic", "fmt", "attic has no layer"},
		{"internal/server", ours + "attic", "that directory has no layer"},
	} {
		t.Run(tt.dir+" imports "+tt.imports, func(t *testing.T) {
			tr := loadFiles(t, map[string]string{tt.dir + "/x.go": "package x\n\nimport _ \"" + tt.imports + "\"\n"})
			expectFinding(t, findBadImports(tr), tt.want)
		})
	}
	tr := loadFiles(t, map[string]string{"api/x_test.go": "package x\n\nimport _ \"" + ours + "server\"\n"})
	expectFinding(t, findBadImports(tr), "")
}

func TestMissingPackageCommentsAreFound(t *testing.T) {
	for _, tt := range []struct {
		name  string
		files map[string]string
		want  string
	}{
		{"no comment", map[string]string{"api/a.go": "package api\n"}, "api/a.go:1: package api has no comment"},
		{"a comment in one file", map[string]string{"api/a.go": "package api\n", "api/b.go": "// Package api is.\npackage api\n"}, ""},
		{"a comment only in a test",
			map[string]string{"api/a.go": "package api\n", "api/b_test.go": "// Package api is.\npackage api\n"}, "has no comment"},
		{"only a directive", map[string]string{"api/a.go": "//go:build linux\npackage api\n"}, "has no comment"},
		{"only tests", map[string]string{"api/a_test.go": "// Package api is.\npackage api\n"}, ""},
		{"test data", map[string]string{"api/testdata/a.go": "package a\n"}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) { expectFinding(t, findUndocumented(loadFiles(t, tt.files)), tt.want) })
	}
}

func TestNondeterministicCodeIsFound(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"integers and slices", "func f(s []int) (n int) { for _, v := range s { n += v }; return n }", ""},
		{"clock", "import \"time\"\nvar _ = time.Now", "imports time: use the cluster time in the entry"},
		{"random numbers", "import \"math/rand/v2\"\nvar _ = rand.Int", "imports math/rand/v2"},
		{"environment", "import \"os\"\nvar _ = os.Getenv", "imports os"},
		{"float variable", "var x float64", "uses a float64, which rounds"},
		{"float by inference", "func f() int { x := 0.5; return int(x) }", "uses a float64"},
		{"float of a named type", "type t float32; func f(t) {}", "which rounds"},
		{"integer constant", "const second = int64(1e9)", ""},
		{"goroutine", "func f() { go f() }", "starts a goroutine"},
		{"select", "func f(c chan int) { select { case <-c: default: } }", "uses select, which chooses at random"},
		{"map order", "func f(m map[int]int) {\n\tfor range m {\n\t}\n}", "x.go:4: a state machine ranges over a map"},
		{"map behind a name", "type m map[int]int\nfunc f(m m) {\n\tfor range m {\n\t}\n}", "ranges over a map"},
		{"map behind a type parameter", "func f[M ~map[int]int](m M) {\n\tfor range m {\n\t}\n}", "ranges over a map"},
		{"map iterator", "import \"maps\"\nfunc f(m map[int]int) { for range maps.Keys(m) { } }", "calls maps.Keys"},
		{"sorted map iterator",
			"import (\n\"maps\"\n\"slices\"\n)\nfunc f(m map[int]int) []int { return slices.Sorted(maps.Keys(m)) }", ""},
		{"clone of a map", "import \"maps\"\nfunc f(m map[int]int) map[int]int { return maps.Clone(m) }", ""},
		{"map by reflection", "import \"reflect\"\nfunc f(v reflect.Value) { v.MapKeys() }", "calls (reflect.Value).MapKeys"},
		{"exempted map",
			"func f(m map[int]int) (n int) {\n\tfor _, v := range m { // order-free: a sum\n\t\tn += v\n\t}\n\treturn n\n}", ""},
		{"exempted from above",
			"func f(m map[int]int) (n int) {\n\t// order-free: a sum\n\tfor _, v := range m {\n\t\tn += v\n\t}\n\treturn n\n}", ""},
		{"exemption without a reason", "func f(m map[int]int) {\n\tfor range m { // order-free:\n\t}\n}", "ranges over a map"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tr := loadFiles(t, map[string]string{"fsm/x.go": "package fsm\n\n" + tt.text + "\n"})
			found, err := findNondeterminism(tr, tr.pkgs[0])
			testutil.Must(t, err)
			expectFinding(t, found, tt.want)
		})
	}
}
