// Package extsort holds more records than fit into memory, in temporary files that have no name.
// A Sorter orders them, a Spool keeps their order, and a Table looks them up.
package extsort

import (
	"bytes"
	"cmp"
	"container/heap"
	"slices"
)

// Sorter orders records by key, and those with one key by value. It writes sorted runs to a file,
// and merges them.
type Sorter struct {
	limit   int
	buf     []byte
	records []record
	n       int
	tape    tape
	runs    []run
}

type record struct {
	key        uint64
	start, end uint32 // of the value in buf
}

const (
	recordBytes = 16
	mergeBytes  = 8 << 10 // the least buffer for a run; more runs take several passes

	// A sorter takes its limit only when it has much to sort. Until then a run has leastRunBytes, or the
	// share 1/runGrowth of the runs before it, and a merge reads at most mostMergeBytes of a run at a time.
	leastRunBytes  = 2 << 20
	runGrowth      = 64
	mostMergeBytes = 64 << 10
)

// run is a sorted part of the tape.
type run struct{ start, end int64 }

// New returns a sorter that takes up to about limit bytes of memory, which must be below 2 GiB.
func New(limit int, space *Space) *Sorter {
	return &Sorter{limit: limit, tape: tape{limit: min(limit, ioBytes), space: space}}
}

// Add copies a record.
func (s *Sorter) Add(key uint64, value []byte) error {
	start := len(s.buf)
	s.buf, s.n = append(s.buf, value...), s.n+1
	s.records = append(s.records, record{key, uint32(start), uint32(len(s.buf))})
	if len(s.buf)+recordBytes*len(s.records) >= s.runBytes() {
		return s.spill()
	}
	return nil
}

func (s *Sorter) runBytes() int {
	return int(min(int64(s.limit), max(leastRunBytes, s.tape.size()/runGrowth)))
}

// Len counts the records.
func (s *Sorter) Len() int { return s.n }

// flushBuffer passes the records in memory to fn in order, and forgets them.
func (s *Sorter) flushBuffer(fn func(uint64, []byte) error) error {
	defer func() { s.buf, s.records = s.buf[:0], s.records[:0] }()
	slices.SortFunc(s.records, func(a, b record) int {
		if a.key != b.key {
			return cmp.Compare(a.key, b.key)
		}
		return bytes.Compare(s.buf[a.start:a.end], s.buf[b.start:b.end])
	})
	for _, r := range s.records {
		if err := fn(r.key, s.buf[r.start:r.end]); err != nil {
			return err
		}
	}
	return nil
}

func (s *Sorter) spill() error {
	start := s.tape.size()
	err := s.flushBuffer(s.tape.add)
	s.runs = append(s.runs, run{start, s.tape.size()})
	return err
}

// Drain passes all records to fn in order, and frees their space as it goes. A value is valid until
// fn returns.
func (s *Sorter) Drain(fn func(key uint64, value []byte) error) error {
	defer func() { s.buf, s.records, s.runs = nil, nil, nil }()
	if len(s.runs) == 0 {
		return s.flushBuffer(fn)
	}
	if err := s.spill(); err != nil {
		return err
	}
	s.buf, s.records = nil, nil
	s.tape.flush()
	for most := max(2, s.limit/mergeBytes); len(s.runs) > most; {
		n, start := min(most, len(s.runs)-most+1), s.tape.size()
		if err := s.merge(s.runs[:n], s.tape.add); err != nil {
			return err
		}
		s.runs = append(s.runs[n:], run{start, s.tape.size()})
	}
	return s.merge(s.runs, fn)
}

func (s *Sorter) merge(runs []run, fn func(uint64, []byte) error) error {
	var open cursors
	for _, r := range runs {
		if c := s.tape.read(r.start, r.end, min(s.limit/len(runs), mostMergeBytes), true); c.next() {
			heap.Push(&open, c)
		}
	}
	for len(open) > 0 && s.tape.err == nil {
		if err := fn(open[0].key, open[0].value); err != nil {
			return err
		}
		if open[0].next() {
			heap.Fix(&open, 0)
		} else {
			heap.Pop(&open)
		}
	}
	return s.tape.err
}

// Close frees the file.
func (s *Sorter) Close() error { return s.tape.close() }

// cursors implements heap.Interface.
type cursors []*cursor

func (h cursors) Len() int      { return len(h) }
func (h cursors) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *cursors) Push(x any)   { *h = append(*h, x.(*cursor)) }

func (h cursors) Less(i, j int) bool {
	a, b := h[i], h[j]
	return a.key < b.key || a.key == b.key && bytes.Compare(a.value, b.value) < 0
}

func (h *cursors) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
