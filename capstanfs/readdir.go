package capstanfs

import (
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/vfs"
)

// ReadDir returns the entries of a directory, sorted by name.
func (fsys *FS) ReadDir(name string) ([]fs.DirEntry, error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	entries, err := f.ReadDir(-1)
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	return entries, f.closeAfter(err)
}

// ReadDir returns up to n further entries in directory order, or io.EOF if there are none. With
// n <= 0 it returns all that are left, and never io.EOF.
func (f *File) ReadDir(n int) ([]fs.DirEntry, error) {
	entries, limit := []fs.DirEntry{}, n
	if n <= 0 {
		limit = math.MaxInt
	}
	err := f.doAtOffset("readdirent", func(c *vfs.Call) error {
		if !f.isDir {
			return syscall.ENOTDIR
		}
		defer f.accessed(c)
		for len(entries) < limit {
			rows, err := c.ReadDir(f.handle, &f.offset, limit-len(entries))
			for _, row := range rows {
				entries = append(entries, &dirEntry{f.fsys, f.name, row.Name, fileMode(row.Mode).Type()})
			}
			if err != nil || len(rows) == 0 {
				return err
			}
		}
		return nil
	})
	if err == nil && n > 0 && len(entries) == 0 {
		return entries, io.EOF
	}
	return entries, err
}

// dirEntry holds no reference on its inode.
type dirEntry struct {
	fsys      *FS
	dir, name string
	typ       fs.FileMode
}

func (e *dirEntry) Name() string               { return e.name }
func (e *dirEntry) IsDir() bool                { return e.typ.IsDir() }
func (e *dirEntry) Type() fs.FileMode          { return e.typ }
func (e *dirEntry) Info() (fs.FileInfo, error) { return e.fsys.Lstat(e.dir + "/" + e.name) }
func (e *dirEntry) String() string             { return fs.FormatDirEntry(e) }
