package walk

import (
	"bytes"
	"encoding/binary"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/extsort"
	"github.com/capstan-fs/capstan/wire"
)

const sortBytes = 16 << 20

// Kinds of deferred records, each followed by what it lists.
const (
	deferredDentry = iota // directory (8), length of the key (4), key, value
	deferredIndex         // value
	deferredBlock         // index (8), size (8), pool (4)
)

// deferred holds the facts about files outside the model until all journals have been read.
type deferred struct {
	*extsort.Sorter
	buf []byte
}

var le = binary.LittleEndian

func (q *deferred) dentry(ino wire.Ino, x fsck.StoredDentry) {
	q.buf = le.AppendUint32(le.AppendUint64(append(q.buf[:0], deferredDentry), uint64(x.Dir)), uint32(len(x.Key)))
	q.buf = append(append(q.buf, x.Key...), x.Val...)
	q.Add(uint64(ino), q.buf)
}

func (q *deferred) index(ino wire.Ino, val []byte) {
	q.buf = append(append(q.buf[:0], deferredIndex), val...)
	q.Add(uint64(ino), q.buf)
}

func (q *deferred) block(ino wire.Ino, b fsck.Block) {
	q.buf = le.AppendUint32(le.AppendUint64(le.AppendUint64(append(q.buf[:0], deferredBlock), b.Index), b.Size), b.Pool)
	q.Add(uint64(ino), q.buf)
}

// into gives the facts to the model, inode by inode.
func (q *deferred) into(m *fsck.Model) error {
	m.BeginInodes()
	var f fsck.InodeFacts
	err := q.Each(func(key uint64, value []byte) {
		if wire.Ino(key) != f.Ino {
			m.AddInode(&f)
			f = fsck.InodeFacts{Ino: wire.Ino(key), Dentries: f.Dentries[:0], Blocks: f.Blocks[:0]}
		}
		switch b := value[1:]; value[0] {
		case deferredDentry:
			end := 12 + le.Uint32(b[8:])
			f.Dentries = append(f.Dentries, fsck.StoredDentry{Dir: wire.Ino(le.Uint64(b)), Key: string(b[12:end]), Val: bytes.Clone(b[end:])})
		case deferredIndex:
			f.Indexed, f.Index = true, bytes.Clone(b)
		case deferredBlock:
			f.Blocks = append(f.Blocks, fsck.Block{Index: le.Uint64(b), Size: le.Uint64(b[8:]), Pool: le.Uint32(b[16:])})
		}
	})
	m.AddInode(&f)
	return err
}
