package store

import (
	"encoding/binary"
	"fmt"
	"math/bits"

	"github.com/capstan-fs/capstan/internal/base/must"
)

const (
	groupBlocks = 1 << 14 // 64 MiB
	tableGroups = 1024    // counts in one record of the summary
	// maxCachedGroups (16 MiB) are kept after a checkpoint. Twice as many start one.
	maxCachedGroups = 8192
)

// group has a bit for each of its blocks, set if the block is taken.
type group [groupBlocks / 64]uint64

var emptyGroup, fullGroup = new(group), func() *group {
	g := new(group)
	g.flip(0, groupBlocks, true)
	return g
}()

// flip changes n bits, none of which has the new value yet.
func (g *group) flip(from, n uint64, taken bool) {
	for end := from + n; from < end; {
		k := min(end-from, 64-from%64)
		w, mask := &g[from/64], ^uint64(0)>>(64-k)<<(from%64)
		if *w ^= mask; taken && *w&mask != mask || !taken && *w&mask != 0 {
			must.Holdf(false, "blocks %d+%d of a group are set to taken=%v twice", from, k, taken)
		}
		from += k
	}
}

func countBits(words []uint64) (n uint64) {
	for _, w := range words {
		n += uint64(bits.OnesCount64(w))
	}
	return n
}

func (g *group) encode() []byte {
	b := make([]byte, 0, groupBlocks/8)
	for _, w := range g {
		b = binary.LittleEndian.AppendUint64(b, w)
	}
	return b
}

func decodeGroup(b []byte) (*group, error) {
	if len(b) != groupBlocks/8 {
		return nil, fmt.Errorf("%w: a bitmap has %d bytes", errSummary, len(b))
	}
	g := new(group)
	for i := range g {
		g[i] = binary.LittleEndian.Uint64(b[8*i:])
	}
	return g, nil
}

// byGroup calls fn for each part of e that lies in one group.
func (e extent) byGroup(fn func(index, from, n uint64)) {
	for at, end := e.phys, e.phys+e.n; at < end; {
		n := min(end-at, groupBlocks-at%groupBlocks)
		fn(at/groupBlocks, at%groupBlocks, n)
		at += n
	}
}

// bitmap says which blocks are taken. Only a count per group is always in memory. The bits of a
// partly used group are read from the summary when needed; other groups need none.
type bitmap struct {
	counts []uint16
	groups []*group // nil: not cached
	cached int
	dirty  map[uint64]bool // groups in which objects got blocks since the last checkpoint began
	db     metaDB
	// err is set once a group could not be read. Such a group looks full, and the store must fail.
	err error
}

func newBitmap(blocks uint64) bitmap {
	n := (blocks + groupBlocks - 1) / groupBlocks
	return bitmap{counts: make([]uint16, n), groups: make([]*group, n), dirty: map[uint64]bool{}}
}

// group returns a group for reading.
func (m *bitmap) group(index uint64) *group {
	switch {
	case m.groups[index] != nil:
		return m.groups[index]
	case m.counts[index] == 0:
		return emptyGroup
	case m.counts[index] == groupBlocks || m.err != nil:
		return fullGroup
	}
	g, err := m.read(index)
	if err != nil {
		m.err = err
		return fullGroup
	}
	m.groups[index] = g
	m.cached++
	return g
}

func (m *bitmap) read(index uint64) (*group, error) {
	rec, err := m.db.get(bktSummary, summaryKey(keyBitmap, index))
	if err != nil {
		return nil, err
	}
	g, err := decodeGroup(rec)
	if err == nil && countBits(g[:]) != uint64(m.counts[index]) {
		err = fmt.Errorf("%w: bitmap %d does not match its count", errSummary, index)
	}
	return g, err
}

func (m *bitmap) set(e extent, taken bool) {
	e.byGroup(func(index, from, n uint64) {
		g := m.group(index)
		if m.err != nil {
			return
		}
		if m.groups[index] == nil {
			g = new(*g)
			m.groups[index] = g
			m.cached++
		}
		g.flip(from, n, taken)
		if taken {
			m.counts[index] += uint16(n)
		} else {
			m.counts[index] -= uint16(n)
		}
		if m.counts[index]%groupBlocks == 0 {
			m.groups[index] = nil
			m.cached--
		}
	})
}

// next finds the first block in [from, end) that is free (flip 0) or taken (flip ^0), or end.
func (m *bitmap) next(from, end, flip uint64) uint64 {
	for from < end {
		g := m.group(from / groupBlocks)
		for stop := min(end, (from/groupBlocks+1)*groupBlocks); from < stop; from += 64 - from%64 {
			if x := ^(g[from%groupBlocks/64] ^ flip) >> (from % 64); x != 0 {
				return min(from+uint64(bits.TrailingZeros64(x)), end)
			}
		}
	}
	return end
}

// save adds the changed groups to a checkpoint. The freed blocks stay taken in memory until the
// checkpoint is durable, but none of its records refers to them, so it stores them as free.
func (m *bitmap) save(b *batch, freed []extent) {
	changed := map[uint64][]extent{}
	for index := range m.dirty {
		changed[index] = nil
	}
	m.dirty = map[uint64]bool{}
	for _, e := range freed {
		if at := m.next(e.phys, e.phys+e.n, 0); at < e.phys+e.n {
			m.err = fmt.Errorf("%w: block %d of an object is listed as free", errSummary, at)
			return
		}
		e.byGroup(func(index, from, n uint64) { changed[index] = append(changed[index], extent{from, n}) })
	}
	tables := map[uint64][]byte{}
	for index, parts := range changed {
		g := *m.group(index)
		for _, e := range parts {
			g.flip(e.phys, e.n, false)
		}
		var rec []byte
		count := countBits(g[:])
		if count%groupBlocks != 0 {
			rec = g.encode()
		}
		b.set(bktSummary, summaryKey(keyBitmap, index), rec)
		t := index / tableGroups
		if tables[t] == nil {
			tables[t] = m.encodeTable(t)
		}
		binary.LittleEndian.PutUint16(tables[t][index%tableGroups*2:], uint16(count))
	}
	for t, rec := range tables {
		b.set(bktSummary, summaryKey(keyCounts, t), rec)
	}
}

func (m *bitmap) encodeTable(t uint64) (rec []byte) {
	counts := m.counts[t*tableGroups:]
	for _, n := range counts[:min(len(counts), tableGroups)] {
		rec = binary.LittleEndian.AppendUint16(rec, n)
	}
	return rec
}

// trim empties the cache if it has over limit groups. It may run only between checkpoints, when
// every group that is not dirty equals its record.
func (m *bitmap) trim(limit int) {
	if m.cached <= limit {
		return
	}
	for index, g := range m.groups {
		if g != nil && !m.dirty[uint64(index)] {
			m.groups[index] = nil
			m.cached--
		}
	}
}
