package extsort

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// Spool keeps records in the order of their arrival.
type Spool struct {
	tape tape
	n    int
}

// NewSpool returns a spool that holds about limit bytes in memory.
func NewSpool(limit int, space *Space) *Spool { return &Spool{tape: tape{limit: limit, space: space}} }

// Add copies a record.
func (s *Spool) Add(key uint64, value []byte) error {
	s.n++
	return s.tape.add(key, value)
}

// Len counts the records.
func (s *Spool) Len() int { return s.n }

// Each passes all records to fn. A value is valid until fn returns.
func (s *Spool) Each(fn func(key uint64, value []byte) error) error { return s.each(false, fn) }

// Drain is Each for the last time. It frees the disk space as it goes.
func (s *Spool) Drain(fn func(key uint64, value []byte) error) error { return s.each(true, fn) }

func (s *Spool) each(consume bool, fn func(uint64, []byte) error) error {
	for c := s.tape.read(0, s.tape.size(), ioBytes, consume); c.next(); {
		if err := fn(c.key, c.value); err != nil {
			return err
		}
	}
	return s.tape.err
}

// Close frees the file.
func (s *Spool) Close() error { return s.tape.close() }

// Table finds records that were added in the order of their keys. It holds 16 bytes in memory for
// each 64 KiB of them.
type Table struct {
	tape   tape
	blocks []block
	cached block
	cache  []byte
}

type block struct {
	first uint64
	start int64
}

// NewTable returns an empty table that holds up to limit bytes of records in memory.
func NewTable(limit int, space *Space) *Table { return &Table{tape: tape{limit: limit, space: space}} }

// Add copies a record, whose key must be the highest so far.
func (t *Table) Add(key uint64, value []byte) error {
	if n := len(t.blocks); n == 0 || t.tape.size()-t.blocks[n-1].start >= ioBytes {
		t.blocks = append(t.blocks, block{key, t.tape.size()})
	}
	t.cache = nil
	return t.tape.add(key, value)
}

// Get returns the value of a key, or nil. It is valid until the next call.
func (t *Table) Get(key uint64) ([]byte, error) {
	i, exact := slices.BinarySearchFunc(t.blocks, key, func(b block, key uint64) int { return cmp.Compare(b.first, key) })
	if !exact {
		i--
	}
	if i < 0 {
		return nil, nil
	}
	if t.cache == nil || t.cached != t.blocks[i] {
		end := t.tape.size()
		if i+1 < len(t.blocks) {
			end = t.blocks[i+1].start
		}
		t.cached, t.cache = t.blocks[i], t.cache[:0]
		for c := t.tape.read(t.cached.start, end, ioBytes, false); c.next(); {
			t.cache = appendRecord(t.cache, c.key, c.value)
		}
	}
	for b := t.cache; len(b) > 0; {
		end := headerBytes + int(binary.LittleEndian.Uint32(b[8:]))
		if binary.LittleEndian.Uint64(b) == key {
			return b[headerBytes:end], nil
		}
		b = b[end:]
	}
	return nil, t.tape.err
}

// Close frees the file.
func (t *Table) Close() error { return t.tape.close() }
