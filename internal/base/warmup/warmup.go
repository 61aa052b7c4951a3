// Package warmup reads directory trees into this host's caches.
package warmup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	entriesAtOnce = 1024
	bytesAtOnce   = 8 << 20
)

// Totals count what has been read.
type Totals struct {
	Dirs   uint64 `json:"directories"`
	Files  uint64 `json:"files"`
	Bytes  uint64 `json:"bytes"`
	Errors uint64 `json:"errors"`
}

// Walk is one run. It stays within the file systems of its roots, and follows no symlink below them.
type Walk struct {
	Jobs         int // files and directories read at a time
	MetadataOnly bool
	OnError      func(error) // called concurrently; the walk goes on

	dirs, files, bytes, errors atomic.Uint64

	workers errgroup.Group
	sink    int // /dev/null
}

// Totals may be called during Run.
func (w *Walk) Totals() Totals {
	return Totals{w.dirs.Load(), w.files.Load(), w.bytes.Load(), w.errors.Load()}
}

// Run reads the roots, which may be files or directories.
func (w *Walk) Run(ctx context.Context, roots []string) error {
	sink, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	w.sink = int(sink.Fd())
	w.workers.SetLimit(w.Jobs)
	for _, root := range roots {
		var info fs.FileInfo
		path, err := filepath.EvalSymlinks(root)
		if err == nil {
			info, err = os.Stat(path)
		}
		if err != nil {
			w.fail(err)
			continue
		}
		w.workers.Go(func() error { return w.visit(ctx, path, device(info)) })
	}
	return errors.Join(w.workers.Wait(), sink.Close())
}

func device(info fs.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Dev }

func (w *Walk) fail(err error) {
	w.errors.Add(1)
	w.OnError(err)
}

// visit returns an error only when ctx has ended. What was deleted meanwhile is skipped.
func (w *Walk) visit(ctx context.Context, path string, dev uint64) error {
	info, err := os.Lstat(path)
	switch {
	case err != nil || device(info) != dev:
	case info.IsDir():
		w.dirs.Add(1)
		err = withFile(path, func(dir *os.File) error { return w.readDir(ctx, dir, dev) })
	case info.Mode().IsRegular():
		if w.files.Add(1); !w.MetadataOnly && info.Size() > 0 {
			err = withFile(path, func(f *os.File) error { return w.readFile(ctx, f, info) })
		}
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, fs.ErrNotExist) {
		w.fail(err)
	}
	return ctx.Err()
}

func withFile(path string, use func(*os.File) error) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return errors.Join(use(f), f.Close())
}

// readDir hands entries to idle workers and visits the others itself, so that nothing is queued.
func (w *Walk) readDir(ctx context.Context, dir *os.File, dev uint64) error {
	for {
		names, err := dir.Readdirnames(entriesAtOnce)
		for _, name := range names {
			visit := func() error { return w.visit(ctx, filepath.Join(dir.Name(), name), dev) }
			if ctx.Err() != nil || !w.workers.TryGo(visit) && visit() != nil {
				return ctx.Err()
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// readFile fills the page cache without copying the data, and skips long holes.
func (w *Walk) readFile(ctx context.Context, f *os.File, info fs.FileInfo) (err error) {
	fd, sparse := int(f.Fd()), info.Sys().(*syscall.Stat_t).Blocks*512 < info.Size()
	for off := int64(0); off < info.Size() && ctx.Err() == nil; {
		if sparse {
			if off, err = f.Seek(off, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
				return nil
			} else if err != nil {
				return err
			}
		}
		switch n, err := unix.Sendfile(w.sink, fd, &off, bytesAtOnce); {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return &fs.PathError{Op: "read", Path: f.Name(), Err: err}
		case n == 0: // truncated meanwhile
			return nil
		default:
			w.bytes.Add(uint64(n))
		}
	}
	return nil
}
