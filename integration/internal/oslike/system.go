// Package oslike runs the same random calls on package os and on package capstanfs.
package oslike

import (
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/capstanfs"
)

// File is what *os.File and *capstanfs.File have in common.
type File interface {
	fs.ReadDirFile
	io.ReaderAt
	io.WriterAt
	io.WriteSeeker
	Truncate(int64) error
	Chmod(fs.FileMode) error
	Sync() error
}

// System is a set of functions like those of package os.
type System struct {
	OpenFile              func(string, int, fs.FileMode) (File, error)
	Mkdir, MkdirAll       func(string, fs.FileMode) error
	Chmod                 func(string, fs.FileMode) error
	Remove, RemoveAll     func(string) error
	Rename, Link, Symlink func(string, string) error
	Stat, Lstat           func(string) (fs.FileInfo, error)
	Chown, Lchown         func(string, int, int) error
	Chtimes               func(string, time.Time, time.Time) error
	Truncate              func(string, int64) error
	Readlink              func(string) (string, error)
	ReadDir               func(string) ([]fs.DirEntry, error)
	ReadFile              func(string) ([]byte, error)
	WriteFile             func(string, []byte, fs.FileMode) error
	Setxattr              func(name, attr string, value []byte, flags int) error
	Getxattr              func(name, attr string) ([]byte, error)
	Removexattr           func(name, attr string) error
	Listxattr             func(string) ([]string, error)
}

// Library returns the methods of fsys.
func Library(fsys *capstanfs.FS) *System {
	return &System{
		OpenFile: func(name string, flag int, mode fs.FileMode) (File, error) { return fsys.OpenFile(name, flag, mode) },
		Mkdir:    fsys.Mkdir, MkdirAll: fsys.MkdirAll, Chmod: fsys.Chmod, Remove: fsys.Remove, RemoveAll: fsys.RemoveAll,
		Rename: fsys.Rename, Link: fsys.Link, Symlink: fsys.Symlink, Stat: fsys.Stat, Lstat: fsys.Lstat,
		Chown: fsys.Chown, Lchown: fsys.Lchown, Chtimes: fsys.Chtimes, Truncate: fsys.Truncate,
		Readlink: fsys.Readlink, ReadDir: fsys.ReadDir, ReadFile: fsys.ReadFile, WriteFile: fsys.WriteFile,
		Setxattr: fsys.Setxattr, Getxattr: fsys.Getxattr, Removexattr: fsys.Removexattr, Listxattr: fsys.Listxattr,
	}
}

// local returns the functions of package os. Only a Jail may call them.
func local() *System {
	return &System{
		OpenFile: func(name string, flag int, mode fs.FileMode) (File, error) { return os.OpenFile(name, flag, mode) },
		Mkdir:    os.Mkdir, MkdirAll: os.MkdirAll, Chmod: os.Chmod, Remove: os.Remove, RemoveAll: os.RemoveAll,
		Rename: os.Rename, Link: os.Link, Symlink: os.Symlink, Stat: os.Stat, Lstat: os.Lstat,
		Chown: os.Chown, Lchown: os.Lchown, Chtimes: os.Chtimes, Truncate: os.Truncate,
		Readlink: os.Readlink, ReadDir: os.ReadDir, ReadFile: os.ReadFile, WriteFile: os.WriteFile,
		Setxattr: unix.Setxattr, Removexattr: unix.Removexattr,
		Getxattr: func(name, attr string) ([]byte, error) {
			value := make([]byte, 256)
			n, err := unix.Getxattr(name, attr, value)
			return value[:max(n, 0)], err
		},
		Listxattr: func(name string) ([]string, error) {
			list := make([]byte, 256)
			n, err := unix.Listxattr(name, list)
			return strings.FieldsFunc(string(list[:max(n, 0)]), func(r rune) bool { return r == 0 }), err
		},
	}
}
