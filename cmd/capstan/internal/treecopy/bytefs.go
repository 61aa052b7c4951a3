package treecopy

import (
	"io/fs"
	"os"
)

// byteFS is os.DirFS for names of any bytes. os.DirFS refuses those that are not UTF-8.
type byteFS string

func (dir byteFS) path(name string) string { return string(dir) + "/" + name }

func (dir byteFS) Open(name string) (fs.File, error)          { return os.Open(dir.path(name)) }
func (dir byteFS) Stat(name string) (fs.FileInfo, error)      { return os.Stat(dir.path(name)) }
func (dir byteFS) ReadDir(name string) ([]fs.DirEntry, error) { return os.ReadDir(dir.path(name)) }
