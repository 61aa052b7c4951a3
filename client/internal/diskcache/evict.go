package diskcache

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// These bound the tenth of the disk's space and of its inodes that is left to others.
	maxReserve      = 16 << 30
	maxInodeReserve = 1 << 20
	// entryInodes is what a write may need: the file and its bucket.
	entryInodes = 2
)

// level is how full a store is.
type level struct {
	used, limit int64
	counted     bool
	// spareInodes are free beyond the reserve. The disk counts them, so the ledger need not.
	spareInodes, inodeReserve int64
}

// high leaves room for the writes that come during eviction.
func (v level) high() bool {
	fewInodes := v.spareInodes < v.inodeReserve/4+entryInodes
	return v.used > v.limit-v.limit/16 || fewInodes && v.used > 0
}

// fits reports whether a further entry that takes so much space stays within the limits.
func (v level) fits(space int64) bool { return v.used+space <= v.limit && v.spareInodes >= entryInodes }

// hopeless reports whether eviction would not make room for it.
func (v level) hopeless(space int64) bool {
	mostInodes := v.used / diskBlock // that the store can have
	return v.counted && (v.limit < 16*space || mostInodes < entryInodes-v.spareInodes)
}

// statfs is replaced by tests.
var statfs = unix.Fstatfs

func (s *store) level(l *ledger) (v level) {
	var disk unix.Statfs_t
	l.err = cmp.Or(l.err, statfs(int(l.file.Fd()), &disk))
	free := int64(disk.Bavail)*disk.Bsize - min(int64(disk.Blocks)*disk.Bsize/10, maxReserve)
	v.used, v.counted = l.total()
	v.limit = max(0, min(s.size, v.used+free))
	v.inodeReserve = int64(min(disk.Files/10, maxInodeReserve))
	v.spareInodes = int64(min(disk.Ffree, math.MaxInt32)) - v.inodeReserve
	if disk.Files == 0 { // it has no limit, like Btrfs
		v.spareInodes = math.MaxInt32
	}
	return v
}

// reserve counts an entry that is about to be written.
func (s *store) reserve(root *os.Root, bucket int, space int64) error {
	var v level
	err := withLedger(root, func(l *ledger) {
		v = s.level(l)
		if v.fits(space) {
			l.add(bucket, space)
		}
	})
	after := v
	after.used += space
	if err == nil && (after.high() || !v.counted) {
		s.tidy()
	}
	switch {
	case err != nil || v.fits(space):
		return err
	case v.hopeless(space):
		return fmt.Errorf("%s: %w", s.path, syscall.ENOSPC)
	}
	return errFull
}

// tidy counts and evicts in the background, as far as is needed.
func (s *store) tidy() {
	if s.tidying.Swap(true) {
		return
	}
	go func() {
		defer s.tidying.Store(false)
		if err := cmp.Or(s.create(), s.with(s.shrink)); err != nil {
			s.failed(err)
		}
	}()
}

// shrink visits the buckets in turn until the level is fine. Each is a random sample of the entries.
func (s *store) shrink(root *os.Root) error {
	for visited := 1; ; visited++ {
		var v level
		err := withLedger(root, func(l *ledger) {
			if visited%(buckets+1) == 0 {
				l.sum()
			}
			v = s.level(l)
		})
		if err != nil || v.counted && !v.high() {
			return err
		}
		s.hand = (s.hand + 1) % buckets
		if err := visit(root, s.hand, v.counted); err != nil {
			return err
		}
	}
}

// visit corrects the ledger for a bucket, after an eviction from it if asked. Writers go on meanwhile.
func visit(root *os.Root, bucket int, evict bool) error {
	var before int64
	if err := withLedger(root, func(l *ledger) { before = l.get(bucket) }); err != nil {
		return err
	}
	left, err := scan(root, fmt.Sprintf("%0*x", bucketDigits, bucket), evict)
	if err != nil || left == before {
		return err
	}
	return withLedger(root, func(l *ledger) {
		now := l.get(bucket)
		l.add(bucket, left+max(now-before, 0)-now)
	})
}

// scan returns the space of a bucket. With evict, it first removes the eighth that was used longest ago.
func scan(root *os.Root, dir string, evict bool) (space int64, err error) {
	f, err := root.Open(dir)
	if err != nil {
		return 0, unless(fs.ErrNotExist, err)
	}
	entries, err := f.Readdir(0)
	if err = errors.Join(err, f.Close()); err != nil {
		return 0, unless(fs.ErrNotExist, err)
	}
	usedAt := func(e fs.FileInfo) int64 { return max(e.Sys().(*syscall.Stat_t).Atim.Nano(), e.ModTime().UnixNano()) }
	slices.SortFunc(entries, func(a, b fs.FileInfo) int { return cmp.Compare(usedAt(a), usedAt(b)) })
	for i, e := range entries {
		if !evict || 8*i >= len(entries) {
			space += spaceOf(e.Size())
		} else if err := root.RemoveAll(dir + "/" + e.Name()); err != nil {
			return 0, err
		}
	}
	if evict && space == 0 {
		return 0, unless(syscall.ENOTEMPTY, unless(fs.ErrNotExist, root.Remove(dir)))
	}
	return space + diskBlock, nil
}
