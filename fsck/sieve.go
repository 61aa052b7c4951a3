package fsck

import (
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Sorter orders records by key and then by value, outside memory.
type Sorter interface {
	Add(key uint64, value []byte) error
	Drain(fn func(key uint64, value []byte) error) error
}

// Table finds records outside memory. They are added in the order of their keys.
type Table interface {
	Add(key uint64, value []byte) error
	Get(key uint64) ([]byte, error) // nil: there is none
}

// Scratch is the temporary storage of a Sieve.
type Scratch struct {
	ByDirectory, ByInode Sorter
	Directories          Table
}

// ErrMemory ends a check whose model would exceed half of Params.MemoryBytes.
var ErrMemory = errors.New("too many inodes need a closer look for the memory limit")

// A Sieve takes the same facts as a Model, and makes a model of only what needs a closer look.
//
//	objects, journals ─▶ sort by directory ─▶ final names and totals (sievedirs.go)
//	                                                   ▼
//	index entries, data objects ─────────────▶ sort by inode ─▶ sound? (sieveinodes.go)
//	                                                             no ▼        ▼ yes, and a directory
//	                                                              Model ◀── Table, for ancestors
//
// After a failure it ignores further facts. Err and Finish return the cause.
type Sieve struct {
	m       *Model
	scratch Scratch
	buf     []byte
	kept    int64 // an estimate of the model's bytes
	err     error
}

// What the model and the findings about it cost, besides twice the bytes of the records.
const (
	nameBytes  = 1200
	otherBytes = 800 // a directory, or anything else that may get a finding
	blockBytes = 48
)

// NewSieve returns a sieve without facts.
func NewSieve(p Params, scratch Scratch) *Sieve { return &Sieve{m: New(p), scratch: scratch} }

// Err returns the first failure.
func (s *Sieve) Err() error { return s.err }

func (s *Sieve) put(to Sorter, key wire.Ino, fact []byte) {
	s.buf = fact[:0]
	if s.err == nil {
		s.err = to.Add(uint64(key), fact)
	}
}

func (s *Sieve) aboutDir(ino wire.Ino, fact []byte)   { s.put(s.scratch.ByDirectory, ino, fact) }
func (s *Sieve) aboutInode(ino wire.Ino, fact []byte) { s.put(s.scratch.ByInode, ino, fact) }

// charge accounts for something that enters the model, and reports whether it may.
func (s *Sieve) charge(bytes int) bool {
	s.kept += int64(bytes)
	if limit := s.m.p.MemoryBytes; limit > 0 && s.kept > limit/2 && s.err == nil {
		s.err = fmt.Errorf("%w of %d MiB", ErrMemory, limit>>20)
	}
	return s.err == nil
}

// Expire takes the position at which a rank's journal begins.
func (s *Sieve) Expire(rank wire.Rank, at journal.Pos) { s.m.Expire(rank, at) }

// MetaObject takes the name of an object of the metadata pool.
func (s *Sieve) MetaObject(object string) {
	if kind, _, _ := mds.MetaObject(object); kind != mds.MetaDir && kind != mds.MetaIndex && s.charge(otherBytes) {
		s.m.MetaObject(object)
	}
}

// Header takes the xattrs of a directory's object.
func (s *Sieve) Header(ino wire.Ino, xattrs []wire.KV) {
	if h, err := mds.DecodeHeader(xattrs); err != nil {
		s.aboutDir(ino, append(append(s.buf, factBadHeader), err.Error()...))
	} else {
		s.aboutDir(ino, append(append(s.buf, factStoredHeader), mds.EncodeRecord(&h)...))
	}
}

// Gone says that a directory's object was removed while it was read.
func (s *Sieve) Gone(ino wire.Ino) { s.aboutDir(ino, append(s.buf, factGone)) }

// Dentry takes one pair of a directory's omap.
func (s *Sieve) Dentry(ino wire.Ino, key string, val []byte) {
	if name, ok := mds.DentryName(key); ok {
		s.aboutDir(ino, append(append(appendSized(append(s.buf, factName), name), factStored), val...))
	} else if s.charge(otherBytes) {
		s.m.Dentry(ino, key, nil)
	}
}

// IndexKey takes one pair of an index object.
func (s *Sieve) IndexKey(object, key string, val []byte) {
	if ino, ok := IndexedIno(object, key); ok {
		s.aboutInode(ino, append(append(s.buf, factIndex), val...))
	} else if s.charge(otherBytes) {
		s.m.IndexKey(object, key, nil)
	}
}

// DataIn takes one object of a data pool.
func (s *Sieve) DataIn(pool uint32, object string, size uint64) {
	if ino, index, ok := mds.DataObjectParts(object); ok {
		s.aboutInode(ino, appendBlock(s.buf, Block{index, size, pool}))
	} else if s.charge(otherBytes) {
		s.m.DataIn(pool, object, size)
	}
}

// Entry takes one entry of a rank's journal. An error means that the entry is damaged.
func (s *Sieve) Entry(rank wire.Rank, e *mds.EntryRecord) error {
	for i := range e.Dentries {
		x := &e.Dentries[i]
		rec, err := mds.DecodeDentry(x.Rec)
		if err == nil && x.Delta != nil && rec.Inode == nil {
			err = errNoInode
		}
		if err != nil {
			return fmt.Errorf("record of %v/%q: %w", x.Dir, x.Name, err)
		}
		b := append(appendSized(append(s.buf, factName), x.Name), factJournaled)
		b = appendSized(be.AppendUint64(b, rec.Version), x.Rec)
		if x.Delta != nil {
			b = append(b, mds.EncodeRecord(x.Delta)...)
		}
		s.aboutDir(x.Dir, b)
	}
	for _, x := range e.Headers {
		h, err := mds.DecodeHeaderBytes(x.Rec)
		if err != nil {
			return fmt.Errorf("header of %v: %w", x.Dir, err)
		}
		s.aboutDir(x.Dir, append(be.AppendUint64(append(s.buf, factJournaledHeader), h.Version), x.Rec...))
	}
	tables := *e
	tables.Dentries, tables.Headers = nil, nil
	if e.Tables != nil {
		for _, ino := range e.Tables.Owing {
			s.aboutInode(ino, append(s.buf, factOwing))
		}
		tables.Tables = new(*e.Tables)
		tables.Tables.Owing = nil
	}
	return s.m.Entry(rank, &tables)
}

// Finish follows all facts and returns the model. It adds the given salvaged journals to it.
func (s *Sieve) Finish(salvaged []*Salvage) (*Model, error) {
	if s.err != nil {
		return nil, s.err
	}
	if err := s.resolveDirs(salvaged); err != nil {
		return nil, err
	}
	for _, x := range salvaged {
		if err := s.m.AddSalvage(x); err != nil {
			return nil, err
		}
	}
	s.m.BeginInodes()
	if err := s.siftInodes(); err != nil {
		return nil, err
	}
	if err := s.loadAncestors(); err != nil {
		return nil, err
	}
	for _, d := range s.m.dirs {
		if d.folded.Names > 0 {
			d.noteFolded()
		}
	}
	return s.m, nil
}
