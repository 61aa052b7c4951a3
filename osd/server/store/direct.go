package store

import "github.com/capstan-fs/capstan/internal/base/crashdisk"

// directFile writes past the page cache, except into cache units that a write covers only in part.
//
// The kernel reads, caches and writes back whole units: pages, or larger blocks of the device or
// file system. If a unit is larger than BlockBytes, it holds blocks of several writes. A buffered
// write to one of them would put the cached copy of the others over a direct write, or keep the
// kernel from dropping that copy, which fails the next sync with EIO. A unit that one write covers
// belongs to that write alone, and nothing reads it before the write has ended.
type directFile struct {
	crashdisk.File // opened with O_DIRECT
	buffered       crashdisk.File
	unit           int64
}

func (f directFile) WriteAt(p []byte, off int64) (written int, err error) {
	size := int64(len(p))
	head := min(size, (f.unit-off%f.unit)%f.unit)
	tail := size - (size-head)%f.unit
	for _, part := range [...]struct {
		file     crashdisk.File
		from, to int64
	}{{f.buffered, 0, head}, {f.File, head, tail}, {f.buffered, tail, size}} {
		if part.from == part.to {
			continue
		}
		n, err := part.file.WriteAt(p[part.from:part.to], off+part.from)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// newDirectFile joins two descriptors of one file. Closing the result leaves buffered open.
func newDirectFile(direct, buffered crashdisk.File) crashdisk.File {
	if f, ok := buffered.(crashdisk.CachedFile); ok && f.CacheUnit() > BlockBytes {
		return directFile{direct, buffered, f.CacheUnit()}
	}
	return direct
}
