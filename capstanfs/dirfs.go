package capstanfs

import (
	"errors"
	"io/fs"
)

// DirFS returns the tree at dir for package io/fs. It implements [fs.StatFS], [fs.ReadDirFS],
// [fs.ReadFileFS] and [fs.ReadLinkFS]. As with os.DirFS, symbolic links may lead out of dir;
// [Options.Root] prevents that.
func (fsys *FS) DirFS(dir string) fs.FS { return dirFS{fsys, dir} }

type dirFS struct {
	fsys *FS
	dir  string
}

func (d dirFS) Open(name string) (fs.File, error) {
	f, err := inDir(d, "open", name, d.fsys.Open)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (d dirFS) Stat(name string) (fs.FileInfo, error)  { return inDir(d, "stat", name, d.fsys.Stat) }
func (d dirFS) Lstat(name string) (fs.FileInfo, error) { return inDir(d, "lstat", name, d.fsys.Lstat) }
func (d dirFS) ReadFile(name string) ([]byte, error)   { return inDir(d, "open", name, d.fsys.ReadFile) }
func (d dirFS) ReadLink(name string) (string, error) {
	return inDir(d, "readlink", name, d.fsys.Readlink)
}

func (d dirFS) ReadDir(name string) ([]fs.DirEntry, error) {
	return inDir(d, "open", name, d.fsys.ReadDir)
}

// inDir runs call on the full path, and reports an error with the relative one.
func inDir[T any](d dirFS, op, name string, call func(string) (T, error)) (result T, err error) {
	if d.dir == "" || !fs.ValidPath(name) {
		return result, pathError(op, name, fs.ErrInvalid)
	}
	result, err = call(d.dir + "/" + name)
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		failed.Path = name
	}
	return result, err
}
