package rig

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Parse parses the flags of a sub-command that takes no other arguments.
func Parse() {
	if args := ParseArgs(); len(args) > 0 {
		Failf("unexpected argument %q; see -help", args[0])
	}
}

// ParseArgs parses the sub-command's flags and returns the remaining arguments.
func ParseArgs() []string {
	Must(flag.CommandLine.Parse(os.Args[2:]))
	return flag.Args()
}

// Count declares a flag whose value is a positive number.
func Count(name string, value int, usage string) *int {
	flag.Func(name, fmt.Sprintf("%s (default %d)", usage, value), func(text string) (err error) {
		if value, err = strconv.Atoi(text); err != nil || value < 1 {
			return errors.New("not a positive number")
		}
		return nil
	})
	return &value
}

// List splits a flag's value at commas and spaces.
func List(text string) []string {
	items := strings.Fields(strings.ReplaceAll(text, ",", " "))
	if len(items) == 0 {
		Failf("a list is empty; see -help")
	}
	return items
}

// Workspace is the temporary directory of a run, and the program under test.
type Workspace struct{ Dir, Capstan string }

// Setup adds the flags -dir and -capstan, calls Parse and builds the program.
func Setup() Workspace {
	parent := flag.String("dir", "/var/tmp", "`directory` for temporary files, clusters and mounts")
	binary := flag.String("capstan", "", "the `binary` to measure (default: build the working tree)")
	Parse()
	w := Workspace{Dir: TempDir(*parent, "capstan-"+flag.CommandLine.Name()+".")}
	Defer(func() error {
		if failed {
			fmt.Fprintln(os.Stderr, "data and logs remain in", w.Dir)
		}
		return nil
	})
	if w.Capstan = *binary; w.Capstan == "" {
		w.Capstan = Build(Source(), "./cmd/capstan", w.Path("capstan"))
	}
	w.Capstan = resolve(w.Capstan)
	return w
}

// Path names a file in the workspace.
func (w Workspace) Path(name string) string { return filepath.Join(w.Dir, name) }

// TempDir makes a directory that is removed at the end of the Scope, unless the run has failed.
func TempDir(parent, prefix string) string {
	dir := resolve(Get(os.MkdirTemp(parent, prefix)))
	Must(os.Chmod(dir, 0o755))
	Defer(func() error {
		if failed {
			return nil
		}
		return Do("rm", "-rf", "--one-file-system", dir)
	})
	return dir
}

// resolve returns a path as /proc shows it.
func resolve(path string) string { return Get(filepath.EvalSymlinks(Get(filepath.Abs(path)))) }

// Source returns the root of the working tree.
func Source() string {
	return strings.TrimSpace(Run("go", "list", "-m", "-f", "{{.Dir}}", "github.com/capstan-fs/capstan"))
}

// Loopback is go-fuse's example, which shows the cost of FUSE itself.
const Loopback = "github.com/hanwen/go-fuse/v2/example/loopback"

// Build compiles a program in a source tree, and returns binary.
func Build(tree, pkg, binary string) string {
	Run("go", "build", "-C", tree, "-o", binary, pkg)
	return binary
}

// Checkout unpacks a git revision into a new directory.
func Checkout(revision, dir string) {
	Must(os.Mkdir(dir, 0o755))
	Run("bash", "-o", "pipefail", "-c", `git -C "$1" archive "$2" | tar -xC "$3"`, "bash", Source(), revision, dir)
}
