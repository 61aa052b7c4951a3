package main

import (
	"go/ast"
	"go/types"
	"slices"
)

// isConcurrent reports whether the file makes its package one for the race detector. Tests of
// single-threaded code use goroutines too, to play several seeds at once. So a test file counts
// only if it uses synctest.
func (f goFile) isConcurrent() bool {
	if f.isTest() {
		return f.imports(`"testing/synctest"`)
	}
	found := f.imports(`"sync"`) || f.imports(`"sync/atomic"`)
	for node := range ast.Preorder(f.File) {
		_, isGo := node.(*ast.GoStmt)
		found = found || isGo
	}
	return found
}

func (f goFile) imports(quoted string) bool {
	return slices.ContainsFunc(f.Imports, func(spec *ast.ImportSpec) bool { return spec.Path.Value == quoted })
}

// dependents returns the functions that use something, directly or through others.
func dependents(files []goFile, on string) map[string]bool {
	users := map[string][]string{}
	for _, f := range files {
		for _, fn := range f.functions() {
			for _, used := range uses(fn) {
				users[used] = append(users[used], fn.Name.Name)
			}
		}
	}
	found := map[string]bool{}
	for queue := []string{on}; len(queue) > 0; queue = queue[1:] {
		for _, user := range users[queue[0]] {
			if !found[user] {
				found[user] = true
				queue = append(queue, user)
			}
		}
	}
	return found
}

// uses returns the names that fn calls, and the names and literals that it passes in calls.
// A qualifier counts too, as in "os.".
func uses(fn *ast.FuncDecl) (names []string) {
	for node := range ast.Preorder(fn) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		for _, expr := range append([]ast.Expr{call.Fun}, call.Args...) {
			switch e := expr.(type) {
			case *ast.Ident:
				names = append(names, e.Name)
			case *ast.SelectorExpr:
				names = append(names, e.Sel.Name, types.ExprString(e.X)+".")
			case *ast.BasicLit:
				names = append(names, e.Value)
			}
		}
	}
	return names
}
