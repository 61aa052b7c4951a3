package iobench

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/capstanfs"
)

const (
	connectTimeout = 30 * time.Second
	closeTimeout   = time.Minute
)

// FS is what a job needs of a file system.
type FS interface {
	OpenFile(name string, flags int) (File, error)
	Mkdir(name string, mode fs.FileMode) error
	Lstat(name string) (fs.FileInfo, error)
	Remove(name string) error
	RemoveAll(name string) error
}

// File is an open file or directory.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	ReadDir(n int) ([]fs.DirEntry, error)
	Sync() error
}

// Local is whatever this host has mounted.
type Local struct{}

func (Local) Mkdir(name string, mode fs.FileMode) error { return os.Mkdir(name, mode) }
func (Local) Lstat(name string) (fs.FileInfo, error)    { return os.Lstat(name) }
func (Local) Remove(name string) error                  { return os.Remove(name) }
func (Local) RemoveAll(name string) error               { return os.RemoveAll(name) }

// OpenFile drops the clean pages of a file that is opened for reading.
func (Local) OpenFile(name string, flags int) (File, error) {
	f, err := os.OpenFile(name, flags, 0o600)
	if err != nil {
		return nil, err
	}
	if flags == os.O_RDONLY {
		if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
			return nil, errors.Join(&fs.PathError{Op: "fadvise", Path: name, Err: err}, f.Close())
		}
	}
	return f, nil
}

type library struct{ *capstanfs.FS }

func (l library) OpenFile(name string, flags int) (File, error) {
	f, err := l.FS.OpenFile(name, flags, 0o600)
	if err != nil {
		return nil, err
	}
	return f, nil
}

// RunDirect is Run with a session for each of the jobs.
func (b *Bench) RunDirect(ctx context.Context, o capstanfs.Options, jobs int, parent string) (report Report, err error) {
	var sessions []*capstanfs.FS
	defer func() {
		closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		for _, fsys := range sessions {
			err = errors.Join(err, fsys.Close(closing))
		}
	}()
	dial, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for range jobs {
		fsys, err := capstanfs.Connect(dial, o)
		if err != nil {
			return Report{}, err
		}
		sessions, b.Clients = append(sessions, fsys), append(b.Clients, library{fsys})
	}
	return b.Run(ctx, parent)
}
