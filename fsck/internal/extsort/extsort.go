// Package extsort sorts more records than fit into memory. It writes sorted runs to a temporary file
// that has no name, and merges them in one pass.
package extsort

import (
	"bufio"
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
)

// A record is its key (8 bytes), the length of its value (4), and the value.
const headerBytes = 12

// Sorter orders values by key. Values with one key come in no fixed order.
type Sorter struct {
	limit   int
	buf     []byte
	records []record
	file    *os.File
	ends    []int64 // of the runs in file
	err     error
}

type record struct {
	key        uint64
	start, end int // in buf
}

// New returns a sorter that holds about limit bytes of records in memory. The merge takes as much,
// and at least 4 KiB for each run.
func New(limit int) *Sorter { return &Sorter{limit: limit} }

// Add copies a record. Each reports any failure.
func (s *Sorter) Add(key uint64, value []byte) {
	start := len(s.buf)
	s.buf = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64(s.buf, key), uint32(len(value)))
	s.buf = append(s.buf, value...)
	if s.records = append(s.records, record{key, start, len(s.buf)}); len(s.buf) >= s.limit {
		s.spill()
	}
}

func (s *Sorter) sort() {
	slices.SortFunc(s.records, func(a, b record) int { return cmp.Compare(a.key, b.key) })
}

func (s *Sorter) spill() {
	if s.err == nil {
		s.err = s.writeRun()
	}
	s.buf, s.records = s.buf[:0], s.records[:0]
}

func (s *Sorter) writeRun() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "capstan-fsck-"); err != nil {
			return err
		}
		if err := os.Remove(s.file.Name()); err != nil {
			return err
		}
	}
	s.sort()
	w := bufio.NewWriterSize(s.file, 64<<10)
	for _, r := range s.records {
		if _, err := w.Write(s.buf[r.start:r.end]); err != nil {
			return err
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	end, err := s.file.Seek(0, io.SeekCurrent)
	s.ends = append(s.ends, end)
	return err
}

// Each passes all records to fn in order. A value is valid until fn returns.
func (s *Sorter) Each(fn func(key uint64, value []byte)) error {
	if s.file == nil && s.err == nil {
		s.sort()
		for _, r := range s.records {
			fn(r.key, s.buf[r.start+headerBytes:r.end])
		}
		return nil
	}
	if s.spill(); s.err == nil {
		s.buf, s.records = nil, nil
		s.err = s.merge(fn)
	}
	if s.err != nil {
		return fmt.Errorf("sort in a temporary file (TMPDIR chooses its place): %w", s.err)
	}
	return nil
}

func (s *Sorter) merge(fn func(uint64, []byte)) error {
	var open runs
	start := int64(0)
	for _, end := range s.ends {
		r := &run{r: bufio.NewReaderSize(io.NewSectionReader(s.file, start, end-start), max(s.limit/len(s.ends), 4<<10))}
		if err := r.next(); err == nil {
			heap.Push(&open, r)
		} else if !errors.Is(err, io.EOF) {
			return err
		}
		start = end
	}
	for len(open) > 0 {
		fn(open[0].key, open[0].value)
		switch err := open[0].next(); {
		case err == nil:
			heap.Fix(&open, 0)
		case errors.Is(err, io.EOF):
			heap.Pop(&open)
		default:
			return err
		}
	}
	return nil
}

// Close frees the file.
func (s *Sorter) Close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}

// run is a reader with its current record.
type run struct {
	r      *bufio.Reader
	header [headerBytes]byte
	key    uint64
	value  []byte
}

func (r *run) next() error {
	if _, err := io.ReadFull(r.r, r.header[:]); err != nil {
		return err
	}
	n := int(binary.LittleEndian.Uint32(r.header[8:]))
	r.key, r.value = binary.LittleEndian.Uint64(r.header[:]), slices.Grow(r.value[:0], n)[:n]
	_, err := io.ReadFull(r.r, r.value)
	return err
}

// runs implements heap.Interface.
type runs []*run

func (h runs) Len() int           { return len(h) }
func (h runs) Less(i, j int) bool { return h[i].key < h[j].key }
func (h runs) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *runs) Push(x any)        { *h = append(*h, x.(*run)) }

func (h *runs) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
