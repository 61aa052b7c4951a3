package store

import (
	"errors"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// ballastStep is the unit in which the ballast grows.
const ballastStep = 1 << 20

// ballast is a preallocated file without a name. It keeps space of the host's file system for
// writes that the OSD has promised to take, and shrinks when they need it.
type ballast struct {
	mu          sync.Mutex
	file        *os.File
	unsupported bool // the file system cannot preallocate
	bytes       atomic.Uint64
}

// grow adds n bytes. It reports false if the host lacks them; without preallocation it cannot tell.
func (b *ballast) grow(dir string, n uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.unsupported || n == 0 {
		return true
	}
	err := b.allocate(dir, int64(b.bytes.Load()), int64(n))
	if err == nil {
		b.bytes.Add(n)
	}
	b.unsupported = errors.Is(err, errors.ErrUnsupported)
	return !noRoom(err)
}

func (b *ballast) allocate(dir string, size, n int64) (err error) {
	if b.file == nil {
		if b.file, err = os.OpenFile(dir, os.O_RDWR|unix.O_TMPFILE, 0o600); err != nil {
			return err
		}
	}
	fd := int(b.file.Fd())
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		err = unix.Fallocate(fd, 0, size, n)
	}
	var st unix.Stat_t
	if err == nil {
		err = unix.Fstat(fd, &st)
	}
	if err == nil && st.Blocks*512 < size+n {
		err = errors.ErrUnsupported // it succeeded without allocating
	}
	if err != nil {
		return errors.Join(err, b.file.Truncate(size))
	}
	return nil
}

// release gives up to n bytes to the host, and reports whether there were any.
func (b *ballast) release(n uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	size := b.bytes.Load()
	if n = min(n, size); n == 0 || b.file.Truncate(int64(size-n)) != nil {
		return false
	}
	b.bytes.Store(size - n)
	return true
}

func (b *ballast) close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unsupported = true
	b.bytes.Store(0)
	if b.file == nil {
		return nil
	}
	return b.file.Close()
}

// SetAside keeps n bytes of the host's file system for granted writes, in place of the previous
// amount, and returns how many of them it could get. It also keeps a margin for the ranks' journals
// and meta.db.
func (s *Store) SetAside(n uint64) uint64 {
	h := s.host
	free, reserve, ok := h.statfs()
	if !ok {
		return n
	}
	margin := reserve / 2
	want := margin
	if !h.metaOnly {
		want += (n + ballastStep - 1) / ballastStep * ballastStep
	}
	h.ballast.release(excess(h.ballast.bytes.Load(), want))
	have := h.ballast.bytes.Load()
	if more := min(excess(want, have), excess(free, margin)); h.ballast.grow(h.dir, more) {
		have += more
	}
	if h.metaOnly {
		return n
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	forMeta := margin / 4
	s.promised = min(s.promised, want-forMeta)
	if free >= margin {
		s.promised = max(s.promised, excess(have, forMeta))
	}
	return min(n, excess(min(have, s.promised+forMeta), margin))
}

// Headroom returns the bytes that the store takes even if its host is full, and its nominal size.
// If another process snatches the space that the ballast releases, those writes wait.
func (s *Store) Headroom() (bytes, size uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	size = (s.alloc.total - 1) * BlockBytes
	if s.host.metaOnly {
		return size, size
	}
	s.host.room() // looks again if that is due
	// A journal that is trimmed returns what it took, so deleting goes on below the margin.
	return max(s.promised, excess(s.host.spare.Load(), s.unwrittenBytes()+s.metaGrowth.queued)), size
}

// excess is a-b, or 0 if b is larger.
func excess(a, b uint64) uint64 { return a - min(a, b) }
