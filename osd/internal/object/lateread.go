package object

import (
	"hash/crc32"

	"github.com/capstan-fs/capstan/wire"
)

// Reads says how Exec reads data.
type Reads uint8

// The ways to read.
const (
	ReadNow Reads = iota
	// ReadStarted fixes the bytes in the step, and defers what would wait for the disk.
	ReadStarted
	// ReadLate also leaves finding the blocks of a lone large read to its Later, which fails
	// with ErrChanging if the object is written first.
	ReadLate
)

// lateBytes is the size above which the store would not finish a read in the step anyway.
const lateBytes = 64 << 10

// lateRead is a Later that gets the bytes of one version of an object, or none.
type lateRead struct {
	c       *Collection
	name    string
	off, n  uint64
	version wire.Version
	changed bool

	// Room for the slices of its Result.
	results  [1]wire.ObjResult
	data     [1][]byte
	deferred [1]DeferredRead
}

// readLate is the result of reading n bytes that the object has.
func (c *Collection) readLate(name string, st Stat, off, n uint64) Result {
	r := &lateRead{c: c, name: name, off: off, n: n, version: st.Version}
	r.results[0].DataLen, r.deferred[0].Read = uint32(n), r
	return Result{Before: st, Existed: true, Results: r.results[:], Data: r.data[:], Deferred: r.deferred[:]}
}

func (r *lateRead) Len() int { return int(r.n) }

func (r *lateRead) Drop() {}

// Fetch checks the version after the store has fixed the bytes. Within an interval, the version of
// an object that may be read only rises. So if it is still the same, it was so all the time.
func (r *lateRead) Fetch(room func(int) []byte) ([]byte, uint32, error) {
	c := r.c
	c.Prefetch(r.name)
	b, later, err := c.store.Start(c.pg, r.name, r.off, r.n, room)
	st, exists := c.Stat(r.name)
	switch r.changed = !exists || st.Version != r.version; {
	case r.changed:
		if later != nil {
			later.Drop()
		}
		return nil, 0, ErrChanging
	case later != nil:
		return later.Fetch(room)
	}
	return b, crc32.Checksum(b, castagnoli), err
}

// Overtaken reports whether a late read that has ended may have met another version. In a new
// interval, reconciliation may have undone a write and so restored the version.
func (d DeferredRead) Overtaken(newInterval bool) bool {
	r, late := d.Read.(*lateRead)
	return late && (r.changed || newInterval)
}
