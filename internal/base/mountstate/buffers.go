package mountstate

import (
	"iter"
	"maps"
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/capstan-fs/capstan/wire"
)

const (
	blockBytes = 4096
	wordBits   = 64
)

// Unflushed has the attributes of an Inode that is Unsynced. It exists only if a successor can restore all
// changes of the file from this record, the file's blocks and the messages.
type Unflushed struct {
	Ino                 wire.Ino
	Atime, Mtime, Ctime wire.Time
	TimeSeq             uint32
	Set                 wire.SetMask // what the next flush would set
	Unsent              bool         // no flush has these attributes and the Inode's size yet
	Sparse              bool
}

// Block has the buffered bytes of an aligned part of a file.
type Block struct {
	Ino   wire.Ino
	Off   uint64
	Valid [blockBytes / wordBits]uint64 // one bit for each byte
	Data  [blockBytes]byte
}

// mark sets or clears the bits of the bytes from one offset in the block up to another.
func (b *Block) mark(from, to uint64, valid bool) {
	for from < to {
		n := min(to-from, wordBits-from%wordBits)
		mask := uint64(math.MaxUint64) >> (wordBits - n) << (from % wordBits)
		if valid {
			b.Valid[from/wordBits] |= mask
		} else {
			b.Valid[from/wordBits] &^= mask
		}
		from += n
	}
}

// find returns the first byte from an offset on that is valid, or is not, and else the size of the block.
func (b *Block) find(from uint64, valid bool) uint64 {
	for ; from < blockBytes; from += wordBits - from%wordBits {
		word := b.Valid[from/wordBits]
		if !valid {
			word = ^word
		}
		if word >>= from % wordBits; word != 0 {
			return from + uint64(bits.TrailingZeros64(word))
		}
	}
	return blockBytes
}

func (b *Block) empty() bool { return b.find(0, true) == blockBytes }

// Buffers keeps a copy of the data that programs have written and that the OSDs may lack. A successor
// writes it again.
type Buffers struct {
	blocks Table[Block]
	used   atomic.Int64 // blocks

	mu     sync.Mutex
	files  int  // counts the FileBuffers
	opened bool // since the last Trim
}

func (t *Buffers) open(ino wire.Ino) *FileBuffer {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.files++
	t.opened = true
	return &FileBuffer{all: t, ino: ino, blocks: map[uint64]*Block{}}
}

// Inherited opens the copies that the predecessor has left. It is called once, before OpenBuffer.
func (t *Buffers) Inherited() map[wire.Ino]*FileBuffer {
	files := map[wire.Ino]*FileBuffer{}
	for _, b := range t.blocks.All() {
		if b.empty() { // the process died just after it had added the block, or before it removed it
			t.blocks.Remove(b)
			continue
		}
		if files[b.Ino] == nil {
			files[b.Ino] = t.open(b.Ino)
		}
		files[b.Ino].blocks[b.Off] = b
		t.used.Add(1)
	}
	return files
}

// Trim frees the memory of the blocks if no file has had a copy since the last call.
func (t *Buffers) Trim() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	idle := !t.opened
	t.opened = t.files > 0
	if !idle {
		return nil
	}
	return t.blocks.Clear()
}

// FileBuffer is the copy of one file's buffer. It is not safe for concurrent use. A nil FileBuffer keeps nothing.
type FileBuffer struct {
	all    *Buffers
	ino    wire.Ino
	blocks map[uint64]*Block // by offset
}

// Put stores a write. If the process dies meanwhile, the successor finds a part of it.
func (f *FileBuffer) Put(off uint64, data []byte) {
	for f != nil && len(data) > 0 {
		from := off % blockBytes
		b := f.block(off - from)
		n := uint64(copy(b.Data[from:], data))
		b.mark(from, from+n, true)
		off, data = off+n, data[n:]
	}
}

func (f *FileBuffer) block(off uint64) *Block {
	b := f.blocks[off]
	if b == nil {
		b = f.all.blocks.addInPlace(func(b *Block) {
			b.Ino, b.Off = f.ino, off
			clear(b.Valid[:])
		})
		f.blocks[off] = b
		f.all.used.Add(1)
	}
	return b
}

// Forget removes the bytes from off up to end.
func (f *FileBuffer) Forget(off, end uint64) {
	for f != nil && off < end {
		start := off - off%blockBytes
		if b := f.blocks[start]; b != nil {
			b.mark(off-start, min(end-start, blockBytes), false)
			if b.empty() {
				f.remove(b)
			}
		}
		off = start + blockBytes
	}
}

// Truncate removes the bytes from size on.
func (f *FileBuffer) Truncate(size uint64) {
	if f == nil {
		return
	}
	for off := range f.blocks {
		f.Forget(max(off, size), off+blockBytes)
	}
}

func (f *FileBuffer) remove(b *Block) {
	delete(f.blocks, b.Off)
	f.all.blocks.Remove(b)
	f.all.used.Add(-1)
}

// Empty reports whether there is no block.
func (f *FileBuffer) Empty() bool { return f == nil || len(f.blocks) == 0 }

// Extents yields the data with its offsets, in their order. The data is valid until it is forgotten.
func (f *FileBuffer) Extents() iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		if f == nil {
			return
		}
		for _, off := range slices.Sorted(maps.Keys(f.blocks)) {
			b := f.blocks[off]
			for from := b.find(0, true); from < blockBytes; {
				to := b.find(from, false)
				if !yield(off+from, b.Data[from:to]) {
					return
				}
				from = b.find(to, true)
			}
		}
	}
}

// Close removes all bytes, and ends the copy.
func (f *FileBuffer) Close() {
	if f == nil {
		return
	}
	for _, b := range f.blocks {
		f.remove(b)
	}
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.all.files--
}

// OpenBuffer returns an empty copy for a file that has none, or nil if the process keeps none. s may be nil.
func (s *State) OpenBuffer(ino wire.Ino) *FileBuffer {
	if !s.KeepsMessages() {
		return nil
	}
	return s.Buffers.open(ino)
}

// BufferedBytes is the size of the blocks in use. s may be nil.
func (s *State) BufferedBytes() int64 {
	if s == nil {
		return 0
	}
	return s.Buffers.used.Load() * blockBytes
}
