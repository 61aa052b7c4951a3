package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

// A statement in a header, as in `if mu.Unlock(); done {`, hides a side effect behind a condition.
func TestHeadersUseTheirStatements(t *testing.T) {
	list, err := os.ReadFile("testdata/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	released := strings.Split(string(list), "\n")
	forEachGoFile(t, func(tree fs.FS, name string) error {
		if slices.Contains(released, name) {
			return nil
		}
		return checkHeaders(t, tree, name)
	})
}

// forEachGoFile visits the files of all modules in the repository.
func forEachGoFile(t *testing.T, check func(tree fs.FS, name string) error) {
	tree := os.DirFS("../..")
	visit := func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == "testdata" || name != "." && strings.HasPrefix(entry.Name(), ".")):
			return fs.SkipDir
		case !strings.HasSuffix(name, ".go"):
			return nil
		}
		return check(tree, name)
	}
	if err := fs.WalkDir(tree, ".", visit); err != nil {
		t.Fatal(err)
	}
}

func checkHeaders(t *testing.T, tree fs.FS, name string) error {
	source, err := fs.ReadFile(tree, name)
	if err != nil {
		return err
	}
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for n := range ast.Preorder(f) {
		if s := unusedStatement(n); s != nil {
			t.Errorf("%s: the header does not use this statement: give it a line of its own", fset.Position(s.Pos()))
		}
	}
	return nil
}

// unusedStatement returns the statement in the header of an if, switch or for that the rest of the
// header does not use, or nil. A declaration always stays, since the header limits its scope.
func unusedStatement(n ast.Node) ast.Stmt {
	var init ast.Stmt
	var users []ast.Node
	switch n := n.(type) {
	case *ast.IfStmt:
		init, users = n.Init, []ast.Node{n.Cond}
	case *ast.ForStmt:
		init, users = n.Init, []ast.Node{n.Cond, n.Post}
	case *ast.TypeSwitchStmt:
		init, users = n.Init, []ast.Node{n.Assign}
	case *ast.SwitchStmt:
		init, users = n.Init, []ast.Node{n.Tag}
		for _, clause := range n.Body.List {
			for _, e := range clause.(*ast.CaseClause).List {
				users = append(users, e)
			}
		}
	}
	used := func(target ast.Expr) bool { return mentions(users, target) }
	unused := func(target ast.Expr) bool { return !used(target) }
	switch s := init.(type) {
	case *ast.IncDecStmt:
		if used(s.X) {
			return nil
		}
	case *ast.AssignStmt:
		oneResultUsed := len(s.Rhs) == 1 && slices.ContainsFunc(s.Lhs, used)
		if s.Tok == token.DEFINE || oneResultUsed || !slices.ContainsFunc(s.Lhs, unused) {
			return nil
		}
	}
	return init
}

func mentions(nodes []ast.Node, target ast.Expr) bool {
	want := types.ExprString(target)
	for _, root := range nodes {
		if root == nil {
			continue
		}
		for n := range ast.Preorder(root) {
			if e, is := n.(ast.Expr); is && types.ExprString(e) == want {
				return true
			}
		}
	}
	return false
}
