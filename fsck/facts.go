package fsck

import (
	"bytes"
	"encoding/binary"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// The records that a Sieve sorts. Each begins with its kind, and numbers are big-endian, so that
// those of one key come in the order below.

// Kinds of records that are sorted by directory, each followed by what it lists.
const (
	factJournaledHeader = iota // version (8), header
	factStoredHeader           // header
	factBadHeader              // error text
	factGone                   //
	factName                   // name (sized), then one of the next two
	factJournaled              // version (8), record (sized), delta if any
	factStored                 // record
)

// Kinds of records that are sorted by inode number.
const (
	factDentry   = iota // directory (8), its rctime (8, 4), name (sized), record
	factContents        // contents
	factIndex           // index entry
	factTouched         //
	factOwing           //
	factBlock           // index (8), size (8), pool (4)
)

var be = binary.BigEndian

func appendSized[T string | []byte](b []byte, v T) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

func cutSized(b []byte) (v, rest []byte) {
	n, skip := binary.Uvarint(b)
	return b[skip:][:n], b[skip:][n:]
}

// contents describes a directory's object, with the journals applied.
type contents struct {
	Header          *mds.HeaderRecord
	BadHeader       string
	Object, Journal bool   // as in dir
	Totals          totals // of the names that are sorted by inode number
}

// deferredName is a dentry that waits for the other facts about its inode.
type deferredName struct {
	dir       wire.Ino
	dirRCtime wire.Time
	name      string
	rec       mds.DentryRecord
}

// inode is all that is known about one inode number, but for its data objects.
type inode struct {
	ino            wire.Ino
	names          []deferredName
	contents       *contents
	index          []byte // nil: it has no entry
	touched, owing bool
	facts          []byte // the records that these came from, each sized
}

// home returns the primary dentry, or nil unless there is exactly one.
func (in *inode) home() (home *deferredName) {
	for i := range in.names {
		if n := &in.names[i]; n.rec.Kind == mds.DentryHome {
			if home != nil {
				return nil
			}
			home = n
		}
	}
	return home
}

func appendDentry(b []byte, dir wire.Ino, rctime wire.Time, name string, rec []byte) []byte {
	b = be.AppendUint64(append(b, factDentry), uint64(dir))
	b = be.AppendUint32(be.AppendUint64(b, uint64(rctime.Sec)), rctime.Nsec)
	return append(appendSized(b, name), rec...)
}

func appendBlock(b []byte, block Block) []byte {
	return be.AppendUint32(be.AppendUint64(be.AppendUint64(append(b, factBlock), block.Index), block.Size), block.Pool)
}

func decodeBlock(fact []byte) Block {
	return Block{Index: be.Uint64(fact[1:]), Size: be.Uint64(fact[9:]), Pool: be.Uint32(fact[17:])}
}

// add takes a record of any kind but factBlock.
func (in *inode) add(fact []byte) (err error) {
	in.facts = appendSized(in.facts, fact)
	switch b := bytes.Clone(fact[1:]); fact[0] { // decoded records point into b
	case factDentry:
		name, rec := cutSized(b[20:])
		n := deferredName{dir: wire.Ino(be.Uint64(b)), name: string(name),
			dirRCtime: wire.Time{Sec: int64(be.Uint64(b[8:])), Nsec: be.Uint32(b[16:])}}
		n.rec, err = mds.DecodeDentry(rec)
		in.names = append(in.names, n)
	case factContents:
		in.contents = &contents{}
		err = wire.Unmarshal(b, in.contents)
	case factIndex:
		in.index = b
	case factTouched:
		in.touched = true
	case factOwing:
		in.owing = true
	}
	return err
}
