// Package fullpath makes a path absolute without changing what it names.
package fullpath

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Of replaces filepath.Abs, which takes ".." for the parent of a symbolic link, also of one in $PWD. The kernel
// takes it for the parent of the link's target. Links after the last ".." stay, and those names need not exist.
func Of(path string) (string, error) {
	names := strings.Split(path, "/")
	if !slices.Contains(names, "..") {
		return filepath.Abs(path)
	}
	if !filepath.IsAbs(path) {
		dir, err := syscall.Getwd() // unlike $PWD, this has no links
		if err != nil {
			return "", err
		}
		names = slices.Insert(names, 0, dir)
	}
	end := len(names)
	for names[end-1] != ".." {
		end--
	}
	above := strings.Join(names[:end], "/")
	resolved, err := filepath.EvalSymlinks(above)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) { // no link is known
		resolved, err = above, nil
	}
	return filepath.Join(resolved, filepath.Join(names[end:]...)), err
}
