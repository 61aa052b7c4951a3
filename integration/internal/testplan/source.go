package testplan

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// ClusterDir is the package whose tests run in the cluster suites.
const ClusterDir = "integration"

// targets are the rows of the make suite, with the files and directories that hold their tests.
var targets = map[string][]string{
	"churn":             {"integration/churn"},
	"fault-bugs":        {"integration/faults/snapshotrules_test.go"},
	"faults":            {"integration/faults"},
	"gateway-test":      {"integration/gateways", ".ci/gateway-test"},
	"kernel-test-short": {".ci/kernel-test", ".ci/vm", ".ci/vm-init"},
	"kube-test":         {"integration/kube", ".ci/kube-test", ".ci/kube-cluster"},
	"package-test":      {"integration/package_test.go", ".ci/systemd-test", ".ci/systemd-guest"},
	"python-check":      {"python", ".ci/python-check"},
	"python-test":       {"python", "integration/python_test.go", ".ci/python-test"},
	"s3-churn":          {"integration/churn/op_s3.go"},
	"s3-test":           {"s3", ".ci/s3-test"},
	"scale-short":       {"integration/scale"},
}

// Test describes a key that can have a row.
type Test struct {
	// NeedsRow is false where a row is a choice: a test within a package, or a test in a mode.
	NeedsRow bool
	// Paths are the files and directories whose change makes CI run the row.
	Paths []string
}

// Source holds the tests of a source tree.
type Source map[Key]Test

func (s Source) keys() []Key {
	return slices.SortedFunc(maps.Keys(s), func(a, b Key) int { return cmp.Compare(a.String(), b.String()) })
}

// Discover finds the tests in the repository tree.
func Discover(tree fs.FS) (Source, error) {
	source := Source{}
	for target, paths := range targets {
		source[Key{Make, target}] = Test{NeedsRow: true, Paths: paths}
	}
	err := fs.WalkDir(tree, ".", func(dir string, entry fs.DirEntry, err error) error {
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
		if dir == ClusterDir {
			source.addClusterTests(files)
		} else {
			source.addPackage(dir, files)
		}
		return nil
	})
	return source, err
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

func (s Source) addPackage(dir string, files []goFile) {
	pkg := "./" + dir
	var testFiles []string
	for _, f := range files {
		if f.isTest() {
			testFiles = append(testFiles, f.path)
		}
		for _, name := range f.named("Test") {
			s[Key{Unit, pkg + " " + name}] = Test{Paths: []string{f.path}}
			s[Key{Race, pkg + " " + name}] = Test{}
		}
		for _, name := range f.named("Fuzz") {
			s[Key{Fuzz, pkg + " " + name}] = Test{NeedsRow: true, Paths: []string{f.path}}
		}
	}
	if len(testFiles) == 0 {
		return
	}
	s[Key{Unit, pkg}] = Test{NeedsRow: true, Paths: testFiles}
	s[Key{Race, pkg}] = Test{NeedsRow: slices.ContainsFunc(files, goFile.isConcurrent)}
}

func (s Source) addClusterTests(files []goFile) {
	long := longForms(files)
	for _, f := range files {
		for _, name := range f.named("Test") {
			s[Key{Mount, name}] = Test{NeedsRow: true, Paths: []string{f.path}}
			if long[name] {
				s[Key{Real, name}] = Test{NeedsRow: true}
			}
			for _, mode := range Modes {
				s[Key{mode, name}] = Test{}
			}
		}
	}
}
