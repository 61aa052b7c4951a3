package direct

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
)

// climbs matches a full path whose last step is "..".
var climbs = regexp.MustCompile(`(?s)^(/.*)?/\.\.(/\.?)*$`)

// CheckPath refuses a path for --direct that its user may have meant from the working directory. Counted
// from the root of the file system, `.` would be everything.
func CheckPath(name string) error {
	if climbs.MatchString(name) { // as from a loop over `ls -a`
		return fmt.Errorf("%q ends with \"..\": if you mean %q, write that", name, path.Clean(name))
	}
	if name == "" || path.IsAbs(name) {
		return nil
	}
	names := strings.Split(name, "/")
	if slices.Contains(names, ".") || slices.Contains(names, "..") || worksOnAMount() {
		return fmt.Errorf("%q: with --direct, paths count from the root of the file system and not from the working "+
			"directory: begin the path with a slash, or leave out --direct", name)
	}
	return nil
}

// CheckSubdir refuses a directory to mount that its user has meant from the working directory.
func CheckSubdir(name string) error {
	if (name == "." || strings.HasPrefix(name, "./")) && worksOnAMount() {
		return fmt.Errorf("the subdir %q would count from the root of the file system, and not from the working directory: "+
			"begin the path with a slash", name)
	}
	return nil
}

// worksOnAMount is also true if the working directory is not known.
func worksOnAMount() bool {
	dir, err := os.Readlink("/proc/self/cwd")
	if err != nil {
		return true
	}
	mount, err := localmount.Containing(dir)
	return err == nil && mount != nil
}
