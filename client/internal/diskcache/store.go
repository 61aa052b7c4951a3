package diskcache

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/msgr"
)

const (
	// The first digits of an entry's name are those of its bucket, a directory.
	bucketDigits = 3
	buckets      = 1 << (4 * bucketDigits)
	diskBlock    = 4096
)

var errFull = errors.New("the cache is full")

// store is a directory of entries. It keeps nothing open and nothing in memory, so its size costs
// nothing at the start, and it may be deleted or replaced at any time.
type store struct {
	path   string
	size   int64
	failed func(error)

	tidying atomic.Bool
	hand    int // the bucket to evict from next
}

func newStore(dir string, size int64, failed func(error)) *store {
	return &store{path: filepath.Join(dir, fmt.Sprint("capstan-", os.Geteuid())), size: cmp.Or(size, math.MaxInt64),
		failed: failed, hand: rand.IntN(buckets)}
}

// with calls f with the directory, unless another user could have a part in it.
func (s *store) with(f func(*os.Root) error) (err error) {
	named, err := os.Lstat(s.path)
	if err != nil {
		return err
	}
	if !named.IsDir() || named.Mode().Perm() != 0o700 || int(named.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return fmt.Errorf("%s must be a directory of user %d with mode 0700", s.path, os.Geteuid())
	}
	root, err := os.OpenRoot(s.path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	if opened, err := root.Stat("."); err != nil || !os.SameFile(named, opened) {
		return cmp.Or(err, fmt.Errorf("%s was replaced", s.path))
	}
	return f(root)
}

// create makes the directory and cache_dir, but nothing above: that disk may not be mounted.
func (s *store) create() error {
	return cmp.Or(unless(fs.ErrExist, os.Mkdir(filepath.Dir(s.path), 0o755)), unless(fs.ErrExist, os.Mkdir(s.path, 0o700)))
}

// unless returns err, or nil if that is the expected one.
func unless(expected, err error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}

func pathOf(name string) string { return name[:bucketDigits] + "/" + name[bucketDigits:] }

// read returns up to n bytes of an entry in a msgr.Buffer.
func (s *store) read(name string, off int64, n int) (data []byte, err error) {
	err = s.with(func(root *os.Root) error {
		f, err := root.Open(pathOf(name))
		if err != nil {
			return err
		}
		data = msgr.Buffer(n)
		n, err = f.ReadAt(data, off)
		data = data[:n]
		// The kernel keeps the pages of the mount's file, and needs no second copy.
		return errors.Join(unless(io.EOF, err), unix.Fadvise(int(f.Fd()), off, int64(n), unix.FADV_DONTNEED), f.Close())
	})
	return data, err
}

// has reports whether an entry exists with the right size. That does not count as a use.
func (s *store) has(name string, size int64) (found bool, err error) {
	err = s.with(func(root *os.Root) error {
		info, err := root.Lstat(pathOf(name))
		found = err == nil && info.Size() == size
		return err
	})
	return found, unless(fs.ErrNotExist, err)
}

// write adds or replaces an entry. It does not sync: what a crash tears fails its checksum.
func (s *store) write(name string, data []byte) error {
	bucket, err := strconv.ParseUint(name[:bucketDigits], 16, 16)
	if err = cmp.Or(err, s.create()); err != nil {
		return err
	}
	return s.with(func(root *os.Root) error {
		space := spaceOf(int64(len(data)))
		_, absent := root.Lstat(name[:bucketDigits])
		if absent != nil {
			space += diskBlock
		}
		err := s.reserve(root, int(bucket), space)
		if err == nil && absent != nil {
			err = unless(fs.ErrExist, root.Mkdir(name[:bucketDigits], 0o700))
		}
		if err != nil {
			return err
		}
		temporary := fmt.Sprint(pathOf(name), ".", rand.Uint64())
		if err = root.WriteFile(temporary, data, 0o600); err == nil {
			err = root.Rename(temporary, pathOf(name))
		}
		if errors.Is(err, fs.ErrNotExist) {
			return errFull // eviction has taken the file or its bucket
		} else if err != nil {
			return errors.Join(err, unless(fs.ErrNotExist, root.Remove(temporary)))
		}
		return nil
	})
}

func spaceOf(size int64) int64 { return (size + diskBlock - 1) / diskBlock * diskBlock }
