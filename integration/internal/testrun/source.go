package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"
)

const (
	// clusterDir is the package whose tests run in the cluster suites.
	clusterDir      = "integration"
	seedPackage     = `"github.com/capstan-fs/capstan/internal/testkit/seeds"`
	propertyPackage = `"github.com/capstan-fs/capstan/internal/testkit/property"`
)

// discover finds the tests in the repository tree.
func (c *catalog) discover(tree fs.FS) error {
	return fs.WalkDir(tree, ".", func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		if dir != "." && outsideModule(tree, dir) {
			return fs.SkipDir
		}
		files, err := parseDir(tree, dir)
		if err != nil {
			return err
		}
		if dir == clusterDir {
			c.addClusterTests(files)
		} else {
			c.addPackage(dir, files)
		}
		return nil
	})
}

// outsideModule reports whether the pattern ./... leaves dir out.
func outsideModule(tree fs.FS, dir string) bool {
	name := path.Base(dir)
	_, err := fs.Stat(tree, path.Join(dir, "go.mod"))
	return err == nil || name == "testdata" || name[0] == '.' || name[0] == '_'
}

// goFile is a parsed file with its path from the root.
type goFile struct {
	path string
	*ast.File
}

func (f goFile) isTest() bool { return strings.HasSuffix(f.path, "_test.go") }

func (f goFile) functions() (list []*ast.FuncDecl) {
	for _, decl := range f.Decls {
		if fn, ok := decl.(*ast.FuncDecl); ok {
			list = append(list, fn)
		}
	}
	return list
}

// named returns the names of the file's tests or fuzz targets, as prefix says.
func (f goFile) named(prefix string) (names []string) {
	for _, fn := range f.functions() {
		name := fn.Name.Name
		if f.isTest() && fn.Recv == nil && strings.HasPrefix(name, prefix) && name != "TestMain" {
			names = append(names, name)
		}
	}
	return names
}

func parseDir(tree fs.FS, dir string) ([]goFile, error) {
	names, err := fs.Glob(tree, path.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}
	var files []goFile
	for _, name := range names {
		text, err := fs.ReadFile(tree, name)
		if err != nil {
			return nil, err
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, goFile{name, parsed})
	}
	return files, nil
}

func (f goFile) usesSeeds() bool { return f.imports(seedPackage) || f.imports(propertyPackage) }

func (c *catalog) add(s suite, name string) { c.suites[s] = append(c.suites[s], job{s, name}) }

func (c *catalog) addPackage(dir string, files []goFile) {
	if !slices.ContainsFunc(files, goFile.isTest) {
		return
	}
	pkg := "./" + dir
	c.add(unit, pkg)
	if slices.ContainsFunc(files, goFile.isConcurrent) {
		c.add(race, pkg)
	}
	if slices.ContainsFunc(files, goFile.usesSeeds) {
		c.seeded = append(c.seeded, job{unit, pkg})
	}
	for _, f := range files {
		for _, name := range f.named("Fuzz") {
			c.add(fuzz, pkg+" "+name)
		}
	}
}

func (c *catalog) addClusterTests(files []goFile) {
	long := dependents(files, `"CAPSTAN_REAL"`)
	seeded := dependents(files, "seeds.")
	for _, f := range files {
		for _, name := range f.named("Test") {
			c.add(mount, name)
			if long[name] {
				c.add(longForm, name)
			}
			if seeded[name] {
				c.seeded = append(c.seeded, job{mount, name})
			}
		}
	}
}
