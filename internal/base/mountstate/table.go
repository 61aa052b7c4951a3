package mountstate

import (
	"sync"
	"sync/atomic"
	"unsafe"
)

const chunkBytes = 256 << 10

// Table is a set of records without pointers. A record stays at its address until it is removed.
// A nil table stores nothing.
type Table[T any] struct {
	mu     sync.Mutex
	region region
	free   []*cell[T]
	fresh  []cell[T] // never used, so they take no memory
}

type cell[T any] struct {
	record T
	used   atomic.Uint64 // set last, so that a successor sees no half of a record
}

func cellsOf[T any](chunk []byte) []cell[T] {
	return unsafe.Slice((*cell[T])(unsafe.Pointer(&chunk[0])), chunkBytes/unsafe.Sizeof(cell[T]{}))
}

func (t *Table[T]) load(r region) {
	for t.region = r; t.region.unmapped(); {
		cells := cellsOf[T](t.region.grow(chunkBytes))
		for i := range cells {
			if cells[i].used.Load() == 0 {
				t.free = append(t.free, &cells[i])
			}
		}
	}
}

// Add stores a record and returns its address.
func (t *Table[T]) Add(record T) *T {
	if t == nil {
		return nil
	}
	c := t.take()
	c.record = record // may fault a page in
	c.used.Store(1)
	return &c.record
}

// addInPlace is Add for a large record. fill gets the cell as its last user has left it.
func (t *Table[T]) addInPlace(fill func(*T)) *T {
	c := t.take()
	fill(&c.record)
	c.used.Store(1)
	return &c.record
}

func (t *Table[T]) take() (c *cell[T]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := len(t.free); n > 0 {
		c, t.free = t.free[n-1], t.free[:n-1]
	} else {
		if len(t.fresh) == 0 {
			t.fresh = cellsOf[T](t.region.grow(chunkBytes))
		}
		c, t.fresh = &t.fresh[0], t.fresh[1:]
	}
	return c
}

// Remove deletes a record of this table. It ignores nil.
func (t *Table[T]) Remove(record *T) {
	if record == nil {
		return
	}
	c := (*cell[T])(unsafe.Pointer(record))
	c.used.Store(0)
	t.mu.Lock()
	t.free = append(t.free, c)
	t.mu.Unlock()
}

// All lists the records.
func (t *Table[T]) All() (records []*T) {
	t.Each(func(record *T) { records = append(records, record) })
	return records
}

// Each visits the records. No cell is used anew meanwhile, so visit may read fields that never change even if
// their owner removes the record.
func (t *Table[T]) Each(visit func(*T)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, chunk := range t.region.chunks {
		cells := cellsOf[T](chunk)
		for i := range cells {
			if cells[i].used.Load() != 0 {
				visit(&cells[i].record)
			}
		}
	}
}

// Clear deletes all records and frees their memory.
func (t *Table[T]) Clear() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.free, t.fresh = nil, nil
	return t.region.release()
}
