package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
	"golang.org/x/sys/unix"
)

// bbolt opens without a walk only if it has stored its list of free pages. That list has no
// checksum, and a wrong entry would let bbolt overwrite a live page. So each commit leaves its
// number and the list's CRC in freeSumName. The file is not synced: if it names another commit, the
// list was written just before a crash and is trusted.
const freeSumName = "meta.sum"

// boltHead is one of the two meta pages that begin a bbolt file.
type boltHead struct {
	Page                            uint64
	_                               uint64
	Magic, Version, PageSize, Flags uint32
	Root, Sequence                  uint64
	FreeList, Pages, Commit, Sum    uint64
}

const (
	boltMagic      = 0xED0CDAED
	boltPageHeader = 16
	noFreeList     = ^uint64(0)
)

// seal sets the checksum and returns the encoded head, without its page header.
func (h *boltHead) seal() ([]byte, error) {
	b, err := binary.Append(nil, binary.NativeEndian, h)
	if err != nil {
		return nil, err
	}
	b = b[boltPageHeader : len(b)-8]
	sum := fnv.New64a()
	sum.Write(b)
	h.Sum = sum.Sum64()
	return binary.NativeEndian.AppendUint64(b, h.Sum), nil
}

// readBoltHead returns the newer intact head. The second one lies at the page size of the machine
// that made the file.
func readBoltHead(f *os.File) (newest boltHead, err error) {
	for _, at := range []int64{0, 4 << 10, 16 << 10, 64 << 10} {
		var h boltHead
		err := binary.Read(io.NewSectionReader(f, at, BlockBytes), binary.NativeEndian, &h)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			break
		} else if errors.Is(err, syscall.EIO) { // the other head may be readable
			continue
		} else if err != nil {
			return h, err
		}
		stored := h.Sum
		if _, err := h.seal(); err != nil {
			return h, err
		}
		if h.Magic == boltMagic && h.Sum == stored && (at == 0 || at == int64(h.PageSize)) && h.Commit >= newest.Commit {
			newest, newest.Page = h, uint64(min(at, 1))
		}
		if at > 0 && at == int64(newest.PageSize) {
			break
		}
	}
	if newest.Magic == 0 {
		err = errors.New("it is empty or no database, or both of its heads are damaged")
	}
	return newest, err
}

// freeSum returns the content of freeSumName.
func (h *boltHead) freeSum(f *os.File) ([]byte, error) {
	var page [boltPageHeader]byte
	at := int64(h.FreeList) * int64(h.PageSize)
	if _, err := f.ReadAt(page[:], at); err != nil {
		return nil, err
	}
	pages := int64(binary.NativeEndian.Uint32(page[12:])) + 1
	sum := crc32.New(castagnoli)
	_, err := io.Copy(sum, io.NewSectionReader(f, at, pages*int64(h.PageSize)))
	return sum.Sum(binary.BigEndian.AppendUint64(nil, h.Commit)), err
}

func freeSumPath(db *os.File) string { return filepath.Join(filepath.Dir(db.Name()), freeSumName) }

func (h *boltHead) freeListIsIntact(f *os.File) (bool, error) {
	stored, err := os.ReadFile(freeSumPath(f))
	if h.FreeList == noFreeList || errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	sum, err := h.freeSum(f)
	return err == nil && (bytes.Equal(stored, sum) || !bytes.HasPrefix(stored, sum[:8])), err
}

// commit runs a transaction and records the checksum of the free list.
func (m *boltDB) commit(fn func(*bbolt.Tx) error) error {
	m.writing.Lock()
	defer m.writing.Unlock()
	if err := m.db.Update(fn); err != nil {
		return err
	}
	h, err := readBoltHead(m.file)
	if err != nil {
		return err
	}
	m.live.Store(excess(h.Pages*uint64(h.PageSize), uint64(m.db.Stats().FreeAlloc)))
	sum, err := h.freeSum(m.file)
	if err != nil {
		return err
	}
	if _, err = m.sumFile.WriteAt(sum, 0); noRoom(err) {
		return nil // the commit stands, and an outdated sum is harmless
	}
	return err
}

// checkBolt makes an existing database safe for bbolt to open, and returns the bytes in use. If the
// free list is in doubt, it checks all pages and drops the list, which bbolt then rebuilds.
func checkBolt(path string, thorough bool) (size int64, err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := readBoltHead(f); err != nil {
		return 0, err
	}
	reader, err := openBoltReadOnly(path) // its lock keeps writers out
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, reader.close()) }()
	h, err := readBoltHead(f)
	if err != nil {
		return 0, err
	}
	size = int64(h.Pages) * int64(h.PageSize)
	if intact, err := h.freeListIsIntact(f); err != nil || intact && !thorough {
		return size, err
	}
	// The walk faults pages in one by one. A sequential read fills the page cache much faster.
	if _, err := io.CopyN(io.Discard, f, size); err != nil {
		return 0, err
	}
	if err := reader.walkable(); err != nil || h.FreeList == noFreeList {
		return size, err
	}
	h.FreeList = noFreeList
	b, err := h.seal()
	if err == nil {
		_, err = f.WriteAt(b, int64(h.Page)*int64(h.PageSize)+boltPageHeader) // within one sector
	}
	return size, errors.Join(err, f.Sync())
}

// openBolt opens or makes meta.db. Its file lock also keeps a second process out of the store.
func openBolt(path string) (_ *boltDB, err error) {
	m := &boltDB{}
	defer func() {
		if err != nil && m.db != nil {
			err = errors.Join(err, m.close())
		} else if errors.Is(err, ErrCorrupt) { // a panic in Open leaves the file mapped and locked
			err = errors.Join(err, unix.Flock(int(m.file.Fd()), unix.LOCK_UN), m.file.Close())
		}
	}()
	defer asError(&err)
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	m.db, err = bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout: time.Second, FreelistType: bbolt.FreelistMapType, InitialMmapSize: 16 << 20,
		PageSize: BlockBytes, // of a new file; with 64 KiB, each changed key would rewrite 16 times as much
		OpenFile: func(name string, flags int, mode os.FileMode) (_ *os.File, err error) {
			m.file, err = os.OpenFile(name, flags, mode)
			return m.file, err
		},
	})
	if err != nil {
		return nil, err
	}
	if m.sumFile, err = os.OpenFile(freeSumPath(m.file), os.O_WRONLY|os.O_CREATE, 0o600); err != nil {
		return nil, err
	}
	return m, m.commit(func(tx *bbolt.Tx) error {
		for _, b := range buckets {
			if _, err := tx.CreateBucketIfNotExists([]byte{b}); err != nil {
				return err
			}
		}
		return nil
	})
}

// openMeta opens the meta.db of an existing store, and returns the bytes in use.
func openMeta(dir string, thorough bool) (db metaDB, size int64, err error) {
	path := filepath.Join(dir, metaName)
	if size, err = checkBolt(path, thorough); err == nil {
		db, err = openBolt(path)
	}
	switch {
	case err == nil:
		return db, size, nil
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, 0, fmt.Errorf("%w: %s is locked", ErrBusy, metaName)
	case isEnvironmental(err):
		return nil, 0, fmt.Errorf("%s: %w", metaName, err)
	case errors.Is(err, ErrCorrupt):
		return nil, 0, fmt.Errorf("%w; %s", err, giveUp)
	}
	return nil, 0, fmt.Errorf("%w: %s: %v; %s", ErrCorrupt, metaName, err, giveUp)
}

// isEnvironmental reports whether err says nothing about the store's content: permissions, limits,
// a full or read-only file system, or a device that is in use.
func isEnvironmental(err error) bool {
	errno, ok := errors.AsType[syscall.Errno](err)
	return ok && errno != syscall.ENOENT && errno != syscall.EIO
}
