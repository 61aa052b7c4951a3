package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/base/exclude"
)

// checkNewPath refuses to make a directory for an OSD if its name looks like a slip. That OSD would fill the system
// disk, and leave the disk that was meant unused.
func (s *state) checkNewPath(path string) error {
	var missing string // the first directory on the way that would be made
	for at := path; isMissing(at); at = filepath.Dir(at) {
		missing = at
	}
	if missing == "" {
		return nil
	}
	parent := filepath.Dir(missing)
	if strings.ContainsAny(path[len(parent):], ",*?") {
		return errors.New("there is no such directory: give --osd once for each path, without commas or wildcards")
	}
	entries, err := os.ReadDir(parent)
	if errors.Is(err, fs.ErrPermission) { // nothing shows what was meant
		return nil
	}
	for _, e := range entries {
		near := filepath.Join(parent, e.Name())
		isInUse := slices.ContainsFunc(s.Disks, func(d *disk) bool { return strings.HasPrefix(d.Path+"/", near+"/") })
		if e.IsDir() && exclude.IsSlipFor(filepath.Base(missing), e.Name()) && !isInUse && datadir.CheckEmpty(near) == nil {
			return fmt.Errorf("there is no %s, but an empty %s: correct the path, or make that directory first", missing, near)
		}
	}
	return err
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}
