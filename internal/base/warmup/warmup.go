// Package warmup reads directory trees into this host's caches.
package warmup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

const bytesAtOnce = 8 << 20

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

	slots chan struct{} // one for each file that is being read, below whichever root
	sink  int           // /dev/null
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
	w.slots = make(chan struct{}, w.Jobs)
	var group errgroup.Group
	group.SetLimit(w.Jobs)
	for _, root := range roots {
		group.Go(func() error {
			w.check(ctx, root, w.readRoot(ctx, root))
			return ctx.Err()
		})
	}
	return errors.Join(group.Wait(), sink.Close())
}

func (w *Walk) check(ctx context.Context, path string, err error) {
	if err != nil && ctx.Err() == nil {
		w.errors.Add(1)
		w.OnError(nofollow.Wrap(path, err))
	}
}

func (w *Walk) readRoot(ctx context.Context, path string) error {
	root, err := nofollow.OpenAt(unix.AT_FDCWD, path, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := w.visit(ctx, root); err != nil || root.Kind() != unix.S_IFDIR {
		return err
	}
	walk := nofollow.Walk{Jobs: w.Jobs,
		Visit:   func(f *nofollow.Found) (bool, error) { return true, w.visit(ctx, f.Node) },
		OnError: func(below string, err error) { w.check(ctx, filepath.Join(path, below), err) }}
	return walk.Run(ctx, root)
}

func (w *Walk) visit(ctx context.Context, n *nofollow.Node) error {
	switch n.Kind() {
	case unix.S_IFDIR:
		w.dirs.Add(1)
	case unix.S_IFREG:
		w.files.Add(1)
		if !w.MetadataOnly && n.Size > 0 {
			return w.readFile(ctx, n)
		}
	}
	return nil
}

// readFile fills the page cache without copying the data, and skips long holes.
func (w *Walk) readFile(ctx context.Context, f *nofollow.Node) (err error) {
	w.slots <- struct{}{}
	defer func() { <-w.slots }()
	if err := f.MakeReadable(); err != nil {
		return err
	}
	for off := int64(0); off < f.Size && ctx.Err() == nil; {
		if f.IsSparse() {
			if off, err = unix.Seek(f.FD, off, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
				return nil
			} else if err != nil {
				return nofollow.Wrap("seek", err)
			}
		}
		switch n, err := unix.Sendfile(w.sink, f.FD, &off, bytesAtOnce); {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return nofollow.Wrap("read", err)
		case n == 0: // truncated meanwhile
			return nil
		default:
			w.bytes.Add(uint64(n))
		}
	}
	return nil
}
