package store

import (
	"io"
	"unsafe"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// walFile is the log's place: a header block, then a ring.
type walFile struct {
	f    crashdisk.File
	ring journal.Ring
}

// makeWAL writes the whole ring once: a write into space that was never written makes the
// file system commit its own journal at every sync.
func makeWAL(f crashdisk.File, id wire.UUID, size int64) error {
	size = max(size/BlockBytes, 4) * BlockBytes
	if _, err := f.WriteAt(fileHeader(walMagic, id, size), 0); err != nil {
		return err
	}
	const step = 1 << 20
	zero := make([]byte, min(step, size))
	for at := int64(0); at < size; at += step {
		if _, err := f.WriteAt(zero[:min(step, size-at)], BlockBytes+at); err != nil {
			return err
		}
	}
	return nil
}

func (w *walFile) write(off journal.Pos, b []byte) error {
	at, first := w.ring.At(off, len(b))
	if _, err := w.f.WriteAt(b[:first], at); err != nil {
		return err
	}
	if first == len(b) {
		return nil
	}
	_, err := w.f.WriteAt(b[first:], w.ring.Base)
	return err
}

// read serves journal.Replay: at most one round of the ring from the position where the log
// begins.
func (w *walFile) read(from journal.Pos) journal.ReadFunc {
	return func(off journal.Pos, n int) ([]byte, error) {
		n = int(min(int64(n), w.ring.Size-int64(off-from)))
		if n <= 0 {
			return nil, nil
		}
		b := make([]byte, n)
		at, first := w.ring.At(off, n)
		if _, err := w.f.ReadAt(b[:first], at); err != nil && err != io.EOF {
			return nil, err
		}
		if first < n {
			if _, err := w.f.ReadAt(b[first:], w.ring.Base); err != nil && err != io.EOF {
				return nil, err
			}
		}
		return b, nil
	}
}

// walAppender adds runs to the log, one at a time. It writes whole blocks: those of a run begin with
// the end of the run before, and are filled up with zeros. So it needs no page cache.
type walAppender struct {
	log     *walFile
	host    *host
	durable crashdisk.DurableFile // nil: it writes to log.f, and syncs that
	blocks  []byte                // aligned; begins with what the last block of the log holds
	end     journal.Pos
}

// keptBlocksBytes limits the buffer that an appender keeps after a large run.
const keptBlocksBytes = 2 << 20

func alignedBlocks(n int) []byte {
	b := make([]byte, n+BlockBytes)
	skip := -uintptr(unsafe.Pointer(&b[0])) % BlockBytes
	return b[skip:][:n]
}

// start prepares to append at end. The log must be synced, and hold only zeros for a block from there.
func (a *walAppender) start(dir crashdisk.FS, end journal.Pos) error {
	a.end = end
	a.blocks = alignedBlocks(BlockBytes)
	at, _ := a.log.ring.At(end-end%BlockBytes, BlockBytes)
	if _, err := a.log.f.ReadAt(a.blocks, at); err != nil {
		return err
	}
	opener, ok := dir.(crashdisk.DurableOpener)
	if !ok {
		return nil
	}
	// Some hosts cannot open such a file, and a device with larger sectors refuses the write. A write
	// and a sync then do the same, more slowly.
	if f, err := opener.OpenDurable(walName); err == nil {
		if _, err := f.WriteAt(a.blocks, at); err != nil {
			return f.Close()
		}
		a.durable = f
	}
	return nil
}

// append returns when the run is durable.
func (a *walAppender) append(run []byte) error {
	head := int(a.end % BlockBytes)
	size := int(blocksOf(uint64(head+len(run)))) * BlockBytes
	if size > len(a.blocks) || len(a.blocks) > keptBlocksBytes && size <= keptBlocksBytes {
		old := a.blocks
		a.blocks = alignedBlocks(max(size, min(2*size, keptBlocksBytes)))
		copy(a.blocks, old[:head])
	}
	blocks := a.blocks[:size]
	copy(blocks[head:], run)
	clear(blocks[head+len(run):])
	if err := a.write(a.end-journal.Pos(head), blocks); err != nil {
		return err
	}
	a.end += journal.Pos(len(run))
	copy(blocks, blocks[size-BlockBytes:])
	return nil
}

func (a *walAppender) write(off journal.Pos, blocks []byte) error {
	if a.durable == nil {
		if err := a.log.write(off, blocks); err != nil {
			return err
		}
		return a.log.f.Sync()
	}
	for len(blocks) > 0 {
		at, n := a.log.ring.At(off, len(blocks))
		// Unlike a sync, such a write may be repeated: it has all of its bytes again.
		if _, err := a.durable.WriteAt(blocks[:n], at); err == nil {
			off, blocks = off+journal.Pos(n), blocks[n:]
		} else if !a.host.waits(err) {
			return err
		}
	}
	return nil
}

func (a *walAppender) close() error {
	if a.durable == nil {
		return nil
	}
	return a.durable.Close()
}
