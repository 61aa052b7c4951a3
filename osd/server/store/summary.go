package store

import (
	"encoding/binary"
	"fmt"
	"iter"
)

// The summary holds what Open would otherwise compute from all object records: the taken blocks and
// each PG's usage. It changes in the same database transactions as the records.
//
// Version 0.1.0 ignores the summary but raises the log's incarnation at every start. So a summary
// counts only if its stamp names the current incarnation. Otherwise Open builds a new one.

// A key is one of these bytes and a number. Open reads the keys from keyCounts on.
const (
	keyBitmap = 'b' // by group
	keyCounts = 'c' // by group / tableGroups
	keyUsage  = 'p' // by PG
	keyStamp  = 's' // by summaryVersion

	summaryKeyBytes = 9
	summaryVersion  = 1
)

var errSummary = fmt.Errorf("%w: %s: the allocation summary is wrong", ErrCorrupt, metaName)

func summaryKey(kind byte, n uint64) []byte { return binary.BigEndian.AppendUint64([]byte{kind}, n) }

func encodePair(a, b uint64) []byte { return binary.AppendUvarint(binary.AppendUvarint(nil, a), b) }

func decodePair(rec []byte) (a, b uint64, err error) {
	d := decoder{b: rec}
	a, b = d.uvarint(), d.uvarint()
	if d.bad || len(d.b) != 0 {
		err = fmt.Errorf("%w: record %x", errSummary, rec)
	}
	return a, b, err
}

// groupCounts yields the groups of a keyCounts record with their counts.
func groupCounts(table uint64, rec []byte) iter.Seq2[uint64, uint64] {
	return func(yield func(uint64, uint64) bool) {
		for i := range uint64(len(rec) / 2) {
			if !yield(table*tableGroups+i, uint64(binary.LittleEndian.Uint16(rec[2*i:]))) {
				return
			}
		}
	}
}

// pgUsage is what a PG's objects add up to.
type pgUsage struct{ objects, blocks uint64 }

// saveUsage adds the PG's usage to b if it has changed.
func (p *pgState) saveUsage(b *batch) {
	u := pgUsage{uint64(p.count), uint64(p.used)}
	if u == p.saved {
		return
	}
	var rec []byte
	p.saved = u
	if u.objects > 0 {
		rec = encodePair(u.objects, u.blocks)
	}
	b.set(bktSummary, append([]byte{keyUsage}, pgKey(p.id)...), rec)
}

// stampSummary completes the first checkpoint of an incarnation.
func (s *Store) stampSummary(b *batch, incarnation uint64) {
	if s.rebuilt {
		b.drop = append(b.drop, prefix{bucket: bktSummary})
	}
	b.set(bktSummary, summaryKey(keyStamp, summaryVersion), encodePair(incarnation, s.alloc.total))
}

func (s *Store) summaryIsCurrent() (bool, error) {
	rec, err := s.meta.get(bktSummary, summaryKey(keyStamp, summaryVersion))
	if rec == nil {
		return false, err
	}
	incarnation, blocks, err := decodePair(rec)
	return err == nil && incarnation == uint64(s.header.Inc) && blocks <= s.alloc.total, err
}

// loadSummary fills the allocator and the PGs' usage. It reports false if there is no current summary.
func (s *Store) loadSummary() (bool, error) {
	if ok, err := s.summaryIsCurrent(); !ok {
		return false, err
	}
	s.alloc.release(extent{0, 1}) // the summary has the header too
	var bad error
	err := s.meta.scan(bktSummary, []byte{keyCounts}, func(k, v []byte) bool {
		bad = s.loadSummaryRecord(k, v)
		return bad == nil
	})
	if bad != nil {
		return false, bad
	}
	if err == nil && s.alloc.counts[0] == 0 {
		err = fmt.Errorf("%w: its counts are missing", errSummary)
	}
	return err == nil, err
}

func (s *Store) loadSummaryRecord(k, v []byte) error {
	if len(k) != summaryKeyBytes {
		return fmt.Errorf("%w: key %x", errSummary, k)
	}
	switch k[0] {
	case keyCounts:
		for index, n := range groupCounts(binary.BigEndian.Uint64(k[1:]), v) {
			if index >= uint64(len(s.alloc.counts)) || n > min(groupBlocks, s.alloc.free) {
				return fmt.Errorf("%w: %d blocks in group %d", errSummary, n, index)
			}
			s.alloc.counts[index] = uint16(n)
			s.alloc.free -= n
		}
	case keyUsage:
		objects, blocks, err := decodePair(v)
		if err != nil {
			return err
		}
		p := s.pg(pgOfKey(k[1:]))
		p.count, p.used, p.saved = int(objects), int64(blocks), pgUsage{objects, blocks}
	}
	return nil
}

// extents yields the runs of blocks that the object refers to.
func (o *object) extents(yield func(extent) bool) {
	var run extent
	for _, r := range o.refs {
		switch {
		case r.phys == 0:
		case r.phys == run.phys+run.n:
			run.n++
		case run.n > 0 && !yield(run):
			return
		default:
			run = extent{r.phys, 1}
		}
	}
	if run.n > 0 {
		yield(run)
	}
}
