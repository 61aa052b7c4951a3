package store

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
)

// A store that outgrows one file continues in the segments block.1, block.2 and so on.
const (
	segmentBytes = 1 << 40
	// maxFileBytes is what ext4 allows after the header, and what format 2 can address.
	maxFileBytes = 16<<40 - 2*BlockBytes
)

func segmentName(i int) string {
	if i == 0 {
		return blockName
	}
	return fmt.Sprintf("%s.%d", blockName, i)
}

// openFiles opens the block file and its segments, grows them to want bytes, and returns their size
// without the header. The caller must store a changed sp before it uses the new space.
func (b *blockFile) openFiles(dir crashdisk.FS, sp *super, want int64) (size int64, err error) {
	if want -= want % BlockBytes; want > maxStoreBytes {
		return 0, fmt.Errorf("a store of %d bytes: at most %d TiB", want, maxStoreBytes>>40)
	}
	id, err := sp.uuid()
	if err != nil {
		return 0, err
	}
	if b.f, err = open(dir, blockName); err != nil {
		return 0, err
	}
	if size, err = checkHeader(b.f, blockName, blockMagic, id); err != nil {
		return 0, err
	}
	if size, err = growBlockFile(b.f, size, 0); err != nil {
		return 0, err
	}
	if err := sp.adoptSegments(dir, size, want); err != nil {
		return 0, err
	}
	if sp.FirstBytes == 0 {
		if want <= max(size, maxFileBytes) {
			if grown, err := growBlockFile(b.f, size, want); !errors.Is(err, syscall.EFBIG) {
				b.direct = openDirect(dir, blockName, b.f)
				return grown, err
			}
		}
		sp.Format, sp.FirstBytes, sp.Bytes = extendedFormat, size, size
	}
	if size < sp.FirstBytes {
		return 0, fmt.Errorf("%w: %s is truncated; %s", ErrCorrupt, blockName, giveUp)
	}
	err = b.openSegments(dir, sp, want)
	return sp.Bytes, err
}

// adoptSegments extends sp over complete segments that it does not list. An interrupted growth
// leaves empty ones, but they hold data if store.json was restored or rewritten by hand.
func (sp *super) adoptSegments(dir crashdisk.FS, blockBytes, want int64) error {
	names, err := dir.List()
	if err != nil {
		return err
	}
	first := cmp.Or(sp.FirstBytes, blockBytes)
	for i := maxStoreBytes / segmentBytes; i > 0; i-- {
		at := first + int64(i-1)*segmentBytes
		if at < sp.Bytes || !slices.Contains(names, segmentName(i)) {
			continue
		}
		f, err := dir.Open(segmentName(i))
		if err != nil {
			return err
		}
		size, err := f.Size()
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
		if size >= segmentBytes {
			sp.Format, sp.FirstBytes, sp.Bytes = extendedFormat, first, min(at+segmentBytes, maxStoreBytes)
			if want > at {
				sp.Bytes = min(sp.Bytes, want)
			}
		}
	}
	return nil
}

func (b *blockFile) openSegments(dir crashdisk.FS, sp *super, want int64) error {
	all := &segments{first: sp.FirstBytes + BlockBytes, files: []crashdisk.File{b.f}}
	b.f = all
	for at := sp.FirstBytes; at < max(sp.Bytes, want); at += segmentBytes {
		name := segmentName(len(all.files))
		if at >= sp.Bytes {
			err := remakeFile(dir, name, func(f crashdisk.File) error { return f.Truncate(segmentBytes) })
			if err == nil {
				err = dir.SyncDir() // a crash must leave no gap among the segments
			}
			if err != nil {
				return err
			}
		}
		f, err := open(dir, name)
		if err != nil {
			return err
		}
		all.files = append(all.files, f)
		if size, err := f.Size(); err != nil {
			return err
		} else if size < segmentBytes {
			return fmt.Errorf("%w: %s is truncated; %s", ErrCorrupt, name, giveUp)
		}
	}
	sp.Bytes = max(sp.Bytes, want)
	all.writes = make([]writeCount, len(all.files))
	for i := range all.writes {
		all.writes[i].done.Store(1) // a killed process may have left data in the page cache
	}
	direct := &segments{first: all.first, writes: all.writes}
	for i, buffered := range all.files {
		f := openDirect(dir, segmentName(i), buffered)
		if f == nil {
			return direct.Close()
		}
		direct.files = append(direct.files, f)
	}
	b.direct = direct
	return nil
}

// remakeFile is makeFile for a file that an interrupted attempt may have left.
func remakeFile(dir crashdisk.FS, name string, fill func(crashdisk.File) error) error {
	err := makeFile(dir, name, fill)
	if errors.Is(err, fs.ErrExist) {
		if err = dir.Remove(name); err == nil {
			err = makeFile(dir, name, fill)
		}
	}
	return err
}

// segments joins files into one.
type segments struct {
	first  int64 // length of files[0]; the others have segmentBytes
	files  []crashdisk.File
	writes []writeCount // shared by the buffered and the direct view
}

// writeCount lets Sync skip unchanged files, each of which would cost a flush of the disk's cache.
type writeCount struct{ done, synced atomic.Uint64 }

// each calls fn for the parts of a range. Bytes [from, to) of the range lie in file i at offset at.
func (s *segments) each(off, n int64, fn func(i int, at, from, to int64) error) (int, error) {
	for from := int64(0); from < n; {
		i, at, size := 0, off+from, s.first
		if at >= s.first {
			i, at, size = 1+int((at-s.first)/segmentBytes), (at-s.first)%segmentBytes, segmentBytes
		}
		if i >= len(s.files) {
			return int(from), io.EOF
		}
		to := min(n, from+size-at)
		if err := fn(i, at, from, to); err != nil {
			return int(from), err
		}
		from = to
	}
	return int(n), nil
}

func (s *segments) ReadAt(p []byte, off int64) (int, error) {
	return s.each(off, int64(len(p)), func(i int, at, from, to int64) error {
		_, err := s.files[i].ReadAt(p[from:to], at)
		return err
	})
}

func (s *segments) WriteAt(p []byte, off int64) (int, error) {
	return s.each(off, int64(len(p)), func(i int, at, from, to int64) error {
		_, err := s.files[i].WriteAt(p[from:to], at)
		s.writes[i].done.Add(1)
		return err
	})
}

func (s *segments) Punch(off, n int64) error {
	_, err := s.each(off, n, func(i int, at, from, to int64) error { return s.files[i].Punch(at, to-from) })
	return err
}

func (s *segments) Sync() error {
	for i, f := range s.files {
		if done := s.writes[i].done.Load(); done != s.writes[i].synced.Load() {
			if err := f.Sync(); err != nil {
				return err
			}
			s.writes[i].synced.Store(done)
		}
	}
	return nil
}

func (s *segments) Size() (int64, error) { return s.first + int64(len(s.files)-1)*segmentBytes, nil }
func (s *segments) Truncate(int64) error { return errors.ErrUnsupported }

func (s *segments) Close() (err error) {
	for _, f := range s.files {
		err = errors.Join(err, f.Close())
	}
	return err
}

func (s *segments) ReadCached(p []byte, off int64) bool {
	_, err := s.each(off, int64(len(p)), func(i int, at, from, to int64) error {
		if f, ok := s.files[i].(crashdisk.CachedFile); ok && f.ReadCached(p[from:to], at) {
			return nil
		}
		return syscall.EAGAIN
	})
	return err == nil
}

func (s *segments) Forget(off, n int64) {
	_, _ = s.each(off, n, func(i int, at, from, to int64) error { // nothing is cached past the end
		if f, ok := s.files[i].(crashdisk.CachedFile); ok {
			f.Forget(at, to-from)
		}
		return nil
	})
}

func (s *segments) NoReadAhead() {
	for _, f := range s.files {
		if f, ok := f.(crashdisk.CachedFile); ok {
			f.NoReadAhead()
		}
	}
}
