package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"math"

	"golang.org/x/sys/unix"
)

// bbolt never shrinks its file. Without holes in place of its free pages, a host that meta.db has
// filled would stay full for data however much is deleted.

func (m *boltDB) liveBytes() uint64 { return m.live.Load() }

func (m *boltDB) reclaim(least uint64) error {
	m.writing.Lock()
	defer m.writing.Unlock()
	slack, size, err := m.slack()
	if m.keptSlack = min(m.keptSlack, slack); err != nil || slack-m.keptSlack < least {
		return err
	}
	// The stored free list includes pages that a reader may still see. A write transaction releases
	// the others, and readers that begin later see none of them.
	tx, err := m.db.Begin(true)
	if err == nil {
		err = tx.Rollback()
	}
	if err != nil || m.db.Stats().PendingPageN > 0 {
		return err
	}
	h, err := readBoltHead(m.file)
	if err != nil {
		return err
	}
	if intact, err := h.freeListIsIntact(m.file); err != nil || !intact {
		return err
	}
	punch := func(from, to int64) error {
		if to-from < punchBlocks*BlockBytes {
			return nil
		}
		return unix.Fallocate(int(m.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, from, to-from)
	}
	// A commit that found no room may have left pages after the last one in use.
	if err = punch(int64(h.Pages)*int64(h.PageSize), size); err == nil {
		err = h.eachFreeRun(m.file, punch)
	}
	if err == nil || noRoom(err) || errors.Is(err, errors.ErrUnsupported) {
		m.keptSlack, _, err = m.slack()
	}
	return err
}

// slack returns the bytes that the file takes of its host beyond the live pages, and its size.
func (m *boltDB) slack() (slack uint64, size int64, err error) {
	var st unix.Stat_t
	err = unix.Fstat(int(m.file.Fd()), &st)
	return excess(uint64(st.Blocks)*512, m.live.Load()), st.Size, err
}

// eachFreeRun calls fn with the byte range of each run of pages in the free list, which is sorted.
func (h *boltHead) eachFreeRun(f io.ReaderAt, fn func(from, to int64) error) error {
	pageBytes := int64(h.PageSize)
	list := bufio.NewReader(io.NewSectionReader(f, int64(h.FreeList)*pageBytes, int64(h.Pages-h.FreeList)*pageBytes))
	var b [boltPageHeader]byte
	if _, err := io.ReadFull(list, b[:]); err != nil {
		return err
	}
	count := int64(binary.NativeEndian.Uint16(b[10:]))
	next := func() (int64, error) {
		_, err := io.ReadFull(list, b[:8])
		return int64(binary.NativeEndian.Uint64(b[:])), err
	}
	if count == math.MaxUint16 { // the list begins with its length
		var err error
		if count, err = next(); err != nil {
			return err
		}
	}
	var first, end int64
	for range count {
		page, err := next()
		if err == nil && page != end {
			first, err = page, fn(first*pageBytes, end*pageBytes)
		}
		if err != nil {
			return err
		}
		end = page + 1
	}
	return fn(first*pageBytes, end*pageBytes)
}
