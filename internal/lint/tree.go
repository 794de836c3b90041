package lint

import (
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"slices"
	"strings"
)

const module = "github.com/rlstore/rlstore"

// pkg is a directory with Go files.
type pkg struct {
	dir   string // relative to the root, with slashes
	files []*ast.File
	tests []*ast.File // _test.go
}

// tree holds all Go files of a module.
type tree struct {
	fset     *token.FileSet
	pkgs     []*pkg
	importer types.Importer // remembers the packages that it has loaded
}

// listFiles returns the files whose names end with suffix, except those that the go command ignores.
func listFiles(fsys fs.FS, suffix string) (files []string, err error) {
	err = fs.WalkDir(fsys, ".", func(file string, d fs.DirEntry, err error) error {
		if err != nil || file == "." {
			return err
		}
		ignored := d.Name() == "testdata" || d.Name()[0] == '.' || d.Name()[0] == '_'
		if ignored && d.IsDir() {
			return fs.SkipDir
		}
		if !ignored && strings.HasSuffix(file, suffix) {
			files = append(files, file)
		}
		return nil
	})
	return files, err
}

// load parses a module.
func load(fsys fs.FS) (*tree, error) {
	files, err := listFiles(fsys, ".go")
	if err != nil {
		return nil, err
	}
	t, byDir := &tree{fset: token.NewFileSet()}, map[string]*pkg{}
	t.importer = importer.ForCompiler(t.fset, "gc", openExportData)
	for _, file := range files {
		text, err := fs.ReadFile(fsys, file)
		if err != nil {
			return nil, err
		}
		f, err := parser.ParseFile(t.fset, file, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		dir := path.Dir(file)
		if byDir[dir] == nil {
			byDir[dir] = &pkg{dir: dir}
			t.pkgs = append(t.pkgs, byDir[dir])
		}
		if p := byDir[dir]; strings.HasSuffix(file, "_test.go") {
			p.tests = append(p.tests, f)
		} else {
			p.files = append(p.files, f)
		}
	}
	return t, nil
}

// finding returns a message that starts with the file and line.
func (t *tree) finding(pos token.Pos, format string, args ...any) string {
	p := t.fset.Position(pos)
	return fmt.Sprintf("%s:%d: %s", p.Filename, p.Line, fmt.Sprintf(format, args...))
}

// findUndocumented finds packages without a package comment.
func findUndocumented(t *tree) (found []string) {
	for _, p := range t.pkgs {
		files := p.files
		if len(files) == 0 {
			files = p.tests
		}
		if !slices.ContainsFunc(files, func(f *ast.File) bool { return strings.TrimSpace(f.Doc.Text()) != "" }) {
			found = append(found, t.finding(files[0].Package,
				"package %s has no comment: explain above a package clause what it is for", files[0].Name))
		}
	}
	return found
}
