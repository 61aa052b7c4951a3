// Package warmup reads directory trees into this host's caches.
package warmup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/cachequery"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

const (
	bytesAtOnce   = 8 << 20
	maxRemembered = 1 << 16
)

// Totals count what has been read.
type Totals struct {
	Dirs   uint64 `json:"directories"`
	Files  uint64 `json:"files"`
	Bytes  uint64 `json:"bytes"`
	Errors uint64 `json:"errors"`
}

// Disk divides the bytes of the files by what the disk cache has at the end of a run.
type Disk struct {
	Stored  uint64 `json:"stored_bytes"`
	Missing uint64 `json:"missing_bytes"`
	Inline  uint64 `json:"inline_bytes"`   // of files that keep their data in their inodes
	NoCache uint64 `json:"no_cache_bytes"` // of mounts without a disk cache
	Unknown uint64 `json:"unknown_bytes"`  // of mounts that are too old to tell
}

// Walk is one run. It stays within the file systems of its roots, and follows no symlink below them.
type Walk struct {
	Jobs         int // files and directories read at a time
	MetadataOnly bool
	OnError      func(error) // called concurrently; the walk goes on

	dirs, files, bytes, errors atomic.Uint64

	slots chan struct{} // one for each file that is being read, below whichever root
	sink  int           // /dev/null

	hasCache atomic.Bool
	mu       sync.Mutex
	disk     Disk
	failed   map[string]bool // errors that were reported, up to maxRemembered
}

// Totals may be called during Run.
func (w *Walk) Totals() Totals {
	return Totals{w.dirs.Load(), w.files.Load(), w.bytes.Load(), w.errors.Load()}
}

// Disk is valid after Run.
func (w *Walk) Disk() Disk {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.disk
}

// visitor handles one file or directory.
type visitor func(context.Context, *nofollow.Node) error

// Run reads the roots, which may be files or directories. A later file may evict an earlier one from a
// disk cache, so a second walk counts what that has.
func (w *Walk) Run(ctx context.Context, roots []string) error {
	sink, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	w.sink = int(sink.Fd())
	w.slots, w.failed = make(chan struct{}, w.Jobs), map[string]bool{}
	err = w.walk(ctx, roots, w.read)
	if err == nil && w.hasCache.Load() {
		w.mu.Lock()
		w.disk = Disk{}
		w.mu.Unlock()
		err = w.walk(ctx, roots, func(ctx context.Context, n *nofollow.Node) error { return w.eachPiece(ctx, n, w.countPiece) })
	}
	return errors.Join(err, sink.Close())
}

func (w *Walk) walk(ctx context.Context, roots []string, visit visitor) error {
	var group errgroup.Group
	group.SetLimit(w.Jobs)
	for _, root := range roots {
		group.Go(func() error {
			w.check(ctx, root, w.walkRoot(ctx, root, visit))
			return ctx.Err()
		})
	}
	return group.Wait()
}

// check reports each failed path once, although both walks may meet it.
func (w *Walk) check(ctx context.Context, path string, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	w.mu.Lock()
	known := w.failed[path]
	if len(w.failed) < maxRemembered {
		w.failed[path] = true
	}
	w.mu.Unlock()
	if !known {
		w.errors.Add(1)
		w.OnError(nofollow.Wrap(path, err))
	}
}

func (w *Walk) walkRoot(ctx context.Context, path string, visit visitor) error {
	root, err := nofollow.OpenAt(unix.AT_FDCWD, path, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := visit(ctx, root); err != nil || root.Kind() != unix.S_IFDIR {
		return err
	}
	walk := nofollow.Walk{Jobs: w.Jobs,
		Visit:   func(f *nofollow.Found) (bool, error) { return true, visit(ctx, f.Node) },
		OnError: func(below string, err error) { w.check(ctx, filepath.Join(path, below), err) }}
	return walk.Run(ctx, root)
}

func (w *Walk) read(ctx context.Context, n *nofollow.Node) error {
	switch n.Kind() {
	case unix.S_IFDIR:
		w.dirs.Add(1)
	case unix.S_IFREG:
		w.files.Add(1)
	}
	if w.MetadataOnly {
		return nil
	}
	return w.eachPiece(ctx, n, w.readPiece)
}

// eachPiece passes the data of a regular file to use, and skips long holes.
func (w *Walk) eachPiece(ctx context.Context, f *nofollow.Node, use func(fd int, off, n int64) error) (err error) {
	if f.Kind() != unix.S_IFREG || f.Size == 0 {
		return nil
	}
	w.slots <- struct{}{}
	defer func() { <-w.slots }()
	if err := f.MakeReadable(); err != nil {
		return err
	}
	for off := int64(0); off < f.Size && ctx.Err() == nil; off += bytesAtOnce {
		if f.IsSparse() {
			if off, err = unix.Seek(f.FD, off, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) || off >= f.Size {
				return nil
			} else if err != nil {
				return nofollow.Wrap("seek", err)
			}
		}
		if err := use(f.FD, off, min(bytesAtOnce, f.Size-off)); err != nil {
			return err
		}
	}
	return nil
}

// readPiece reads a second time if the disk cache lacks something afterwards. The page cache may have
// served the first read, or the disk cache was busy evicting.
func (w *Walk) readPiece(fd int, off, n int64) error {
	n, err := w.fillPages(fd, off, n)
	w.bytes.Add(uint64(n))
	if err != nil {
		return err
	}
	piece, err := w.query(fd, off, n)
	w.add(piece)
	if err != nil || piece.Missing == 0 {
		return err
	}
	if err := unix.Fadvise(fd, off, bytesAtOnce, unix.FADV_DONTNEED); err != nil {
		return nofollow.Wrap("drop pages", err)
	}
	_, err = w.fillPages(fd, off, n)
	return err
}

// fillPages reads without copying the data, and returns how much there was.
func (w *Walk) fillPages(fd int, off, n int64) (int64, error) {
	at := off
	for at < off+n {
		switch sent, err := unix.Sendfile(w.sink, fd, &at, int(off+n-at)); {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return at - off, nofollow.Wrap("read", err)
		case sent == 0: // truncated meanwhile
			return at - off, nil
		}
	}
	return n, nil
}

func (w *Walk) countPiece(fd int, off, n int64) error {
	piece, err := w.query(fd, off, n)
	w.add(piece)
	return err
}

func (w *Walk) query(fd int, off, n int64) (Disk, error) {
	q, err := cachequery.Ask(fd, uint64(off), uint64(n))
	switch {
	case errors.Is(err, unix.ENODATA):
		return Disk{NoCache: uint64(n)}, nil
	case errors.Is(err, unix.ENOTTY):
		return Disk{Unknown: uint64(n)}, nil
	case err != nil:
		return Disk{}, nofollow.Wrap("ask the disk cache", err)
	}
	w.hasCache.Store(true)
	return Disk{Stored: q.Stored, Missing: q.Missing, Inline: uint64(n) - q.Stored - q.Missing}, nil
}

func (w *Walk) add(piece Disk) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := &w.disk
	*d = Disk{d.Stored + piece.Stored, d.Missing + piece.Missing, d.Inline + piece.Inline, d.NoCache + piece.NoCache, d.Unknown + piece.Unknown}
}
