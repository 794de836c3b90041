package lint

import (
	"go/ast"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

// A byte and a uvarint are the same below 128. So if the writer and the reader of some flags disagree, all works until
// somebody adds the eighth.
func TestFlagsAreReadAsTheyAreWritten(t *testing.T) {
	written, read := map[string]string{}, map[string][]string{} // encodings, by the name of the flag
	for _, p := range loadStateMachines(t) {
		for _, f := range p.files {
			findWrittenFlags(f, p.info, written)
			findReadFlags(f, p.info, read)
		}
	}
	compared := 0
	for flag, encoding := range written {
		if len(read[flag]) == 0 {
			continue
		}
		compared++
		if !slices.Contains(read[flag], encoding) {
			t.Errorf("%s is written in a %s, but read from a %s", flag, encoding, read[flag][0])
		}
	}
	if compared == 0 {
		t.Error("found no flag that is both written and read")
	}
}

// findWrittenFlags finds the calls of codec.FlagIf. It returns a byte, so a flag is in a uvarint only if the result,
// or the variable that gets it, is converted to uint64.
func findWrittenFlags(f *ast.File, info *types.Info, written map[string]string) {
	converted := map[ast.Node]bool{}
	convertedVariables := map[types.Object]bool{}
	for n := range ast.Preorder(f) {
		if call, ok := n.(*ast.CallExpr); ok && types.ExprString(call.Fun) == "uint64" {
			converted[call] = true
			if id, ok := call.Args[0].(*ast.Ident); ok {
				convertedVariables[info.Uses[id]] = true
			}
		}
	}
	isConverted := func(n ast.Node) bool {
		if assignment, ok := n.(*ast.AssignStmt); ok {
			id, ok := assignment.Lhs[0].(*ast.Ident)
			return ok && convertedVariables[info.ObjectOf(id)]
		}
		return converted[n]
	}
	ast.PreorderStack(f, nil, func(n ast.Node, parents []ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok || types.ExprString(call.Fun) != "codec.FlagIf" {
			return true
		}
		if flag := constantName(call.Args[1], info); flag != "" {
			written[flag] = "byte"
			if slices.ContainsFunc(parents, isConverted) {
				written[flag] = "uvarint"
			}
		}
		return true
	})
}

// findReadFlags finds expressions such as flags&name. Their type says how the flags were read.
func findReadFlags(f *ast.File, info *types.Info, read map[string][]string) {
	for n := range ast.Preorder(f) {
		test, ok := n.(*ast.BinaryExpr)
		if !ok || test.Op != token.AND {
			continue
		}
		encoding := "uvarint"
		if types.Identical(info.TypeOf(test).Underlying(), types.Typ[types.Byte]) {
			encoding = "byte"
		}
		flag := constantName(test.Y, info)
		read[flag] = append(read[flag], encoding)
	}
}

// constantName returns "" unless e names a constant of its package.
func constantName(e ast.Expr, info *types.Info) string {
	id, _ := e.(*ast.Ident)
	if c, ok := info.Uses[id].(*types.Const); ok {
		return nameOf(c)
	}
	return ""
}
