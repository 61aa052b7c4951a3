package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/internal/base/repairlog"
	"github.com/capstan-fs/capstan/wire"
)

// The head of the log or the block file says nothing that store.json and the file's length do not. So a
// damaged one is written again, and nothing is lost. A crash leaves it damaged or repaired.

// mendHeads repairs both heads. It also gives a block file that was cut its length again: the blocks
// there then fail their checksums, and replicas repair them.
func mendHeads(dir string, o Options) error {
	sp, err := readSuper(o.FS)
	if err != nil {
		return err
	}
	id, err := sp.uuid()
	if err != nil {
		return err
	}
	logBytes := max(o.WALBytes/BlockBytes, 4) * BlockBytes
	err = mendFile(o.FS, walName, func(f crashdisk.File, size int64) error {
		if _, sound := readHead(f); sound || size != logBytes { // in a ring of another size all frames have moved
			return nil
		}
		return rewriteHead(dir, f, walName, fileHeader(walMagic, id, size))
	})
	if err != nil || sp.Device != "" {
		return err
	}
	return mendFile(o.FS, blockName, func(f crashdisk.File, size int64) error {
		made, sound := readHead(f)
		switch {
		case size < BlockBytes: // no data is left
			return nil
		case !sound:
			return rewriteHead(dir, f, blockName, fileHeader(blockMagic, id, size/BlockBytes*BlockBytes))
		case size >= made:
			return nil
		}
		text := fmt.Sprintf("%s was cut from %d to %d bytes; the blocks after that are bad until they are read or scrubbed", blockName, made, size)
		if err := repairlog.Add(dir, text); err != nil {
			return err
		}
		return errors.Join(f.Truncate(made+BlockBytes), f.Sync())
	})
}

// mendFile calls mend with a file that exists, and with its size without the head.
func mendFile(dir crashdisk.FS, name string, mend func(f crashdisk.File, size int64) error) error {
	f, err := dir.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil {
		err = mend(f, size-BlockBytes)
	}
	return errors.Join(err, f.Close())
}

// readHead returns the size that a head names, if it can be read and fits its checksum.
func readHead(f crashdisk.File) (size int64, sound bool) {
	b := make([]byte, 36)
	_, err := f.ReadAt(b, 0)
	sound = err == nil && crc32.Checksum(b[:32], castagnoli) == binary.LittleEndian.Uint32(b[32:])
	return int64(binary.LittleEndian.Uint64(b[24:])), sound
}

func rewriteHead(dir string, f crashdisk.File, name string, head []byte) error {
	if err := repairlog.Add(dir, fmt.Sprintf("the head of %s was damaged, and was written again", name)); err != nil {
		return err
	}
	if _, err := f.WriteAt(head, 0); err != nil {
		return err
	}
	return f.Sync()
}

// replaceLog makes an empty log file.
func replaceLog(o Options, id wire.UUID) error {
	if err := remakeFile(o.FS, walName, func(f crashdisk.File) error { return makeWAL(f, id, o.WALBytes) }); err != nil {
		return err
	}
	return o.FS.SyncDir()
}

// mendDatabaseHead replaces a damaged one of bbolt's two heads with the other. bbolt would use that
// too, but say nothing, and it cannot pass over an unreadable one. If the newer head is the one that is
// lost, the log still has what its checkpoint stored, or the store has forgotten writes.
func mendDatabaseHead(dir string) (err error) {
	f, err := os.OpenFile(filepath.Join(dir, metaName), os.O_RDWR, 0)
	if err != nil {
		return nil // the opening reports it, unless the store is new
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		return nil // likewise
	}
	if err := readByPage(f); err != nil {
		return err
	}
	h, err := readBoltHead(f)
	if err != nil {
		return nil // likewise
	}
	h.Page = 1 - h.Page
	at := int64(h.Page) * int64(h.PageSize)
	var other boltHead
	if binary.Read(io.NewSectionReader(f, at, BlockBytes), binary.NativeEndian, &other) == nil {
		stored := other.Sum
		if _, err := other.seal(); err != nil || other.Sum == stored {
			return err
		}
	}
	if err := repairlog.Add(dir, fmt.Sprintf("a head of %s was damaged, and was written again", metaName)); err != nil {
		return err
	}
	h.Commit--
	head, err := h.seal()
	if err != nil {
		return err
	}
	page := make([]byte, h.PageSize)
	binary.NativeEndian.PutUint64(page, h.Page)
	binary.NativeEndian.PutUint16(page[8:], boltMetaPage)
	copy(page[boltPageHeader:], head)
	if _, err := f.WriteAt(page, at); err != nil {
		return err
	}
	return f.Sync()
}

// readByPage turns off the read-ahead of f, with which one unreadable page fails its neighbours too.
func readByPage(f *os.File) error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) }
