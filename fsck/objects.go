package fsck

import (
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// The checks of what is not a directory: data objects, the index, inode numbers, the rest.

// top is the byte behind which nobody may have written.
func top(in *mds.InodeRecord) uint64 {
	if in.Mode&modeType != modeReg {
		return 0
	}
	n := max(in.Size, in.CutFrom)
	for _, g := range in.Ranges {
		n = max(n, g.Max)
	}
	return n
}

func (m *Model) checkData() {
	newest := map[wire.Ino]wire.Ino{} // by range: each rank gives out of its own
	maps.Copy(newest, m.folding.newest)
	for ino := range m.homes {
		newest[ino>>40] = max(newest[ino>>40], ino)
	}
	for _, ino := range sortedKeys(m.data) {
		blocks := m.data[ino]
		if m.p.Live && (m.touched[ino] || ino > newest[ino>>40] && m.p.Runs(m.allocator(ino))) {
			continue // just made, cut or removed
		}
		hs := m.homes[ino]
		if len(hs) == 0 && m.sparesOrphan(ino) {
			continue
		}
		if len(hs) == 0 {
			m.find(DataOrphan, ino.String(), "", m.unlessRootRuns(func() { m.adoptData(ino) }), "%d objects, %d bytes at most, of no inode", len(blocks), endOf(blocks, m.guessLayout(blocks)))
			continue
		}
		h := hs[0]
		in := h.rec.Inode
		if h.dir.isStray(m) || m.sparesDir(h.dir.ino) {
			continue // being purged, or in use
		}
		if m.checkOtherPools(h) {
			continue
		}
		limit, layout := top(in), layoutOf(in)
		var over []Block
		for _, b := range blocks {
			if b.Pool != mds.OtherPoolOf(in) && layout.FileEnd(b.Index, b.Size) > limit {
				over = append(over, b)
			}
		}
		if len(over) > 0 {
			m.find(DataBeyond, ino.String(), m.pathOf(ino), func() { m.cutData(ino, limit, layout) }, "size %d, %d objects reach up to %d", in.Size, len(over), endOf(over, layout))
			if f := &m.found[len(m.found)-1]; m.p.JournalLost && h.rec.Type == modeReg {
				f.fix, f.Repair = func() { m.keepData(h, endOf(over, layout)) }, "extend the file, whose size was in a lost journal entry"
			}
		}
	}
	for _, ino := range sortedKeys(m.homes) {
		h := m.homes[ino][0]
		if in := h.rec.Inode; in.CutFrom != 0 && !m.touched[ino] && !h.dir.isStray(m) && !m.sparesDir(h.dir.ino) {
			m.find(CutForgotten, ino.String(), m.pathOf(ino), func() {
				size, layout := in.Size, layoutOf(in)
				m.rewrite(h, func() { in.CutFrom, in.Reach = 0, in.Size })
				m.cutData(ino, size, layout)
			}, "objects between %d and %d were to be cut off", in.Size, in.CutFrom)
		}
	}
}

func layoutOf(in *mds.InodeRecord) wire.Layout {
	l := mds.LayoutOf(in)
	l.ObjectSize = max(l.ObjectSize, 1)
	return l
}

// guessLayout gives objects without an inode a layout that shows all their bytes.
func (m *Model) guessLayout(blocks []Block) wire.Layout {
	l := wire.PlainLayout(m.p.DataPool, m.p.ObjectSize)
	for _, b := range blocks {
		l = wire.PlainLayout(b.Pool, max(l.ObjectSize, uint32(b.Size)))
	}
	if len(blocks) > 0 {
		l.Pool, _ = fullestPool(blocks) // the file may have been moving
	}
	return l
}

func endOf(blocks []Block, layout wire.Layout) (end uint64) {
	for _, b := range blocks {
		end = max(end, layout.FileEnd(b.Index, b.Size))
	}
	return end
}

// checkIndex: a line is written with a directory's flush, so what the journal speaks of may
// have an older one.
func (m *Model) checkIndex() {
	for _, ino := range sortedKeys(m.homes) {
		h := m.homes[ino][0]
		if ino < wire.FirstFreeIno || m.touched[ino] || m.sparesDir(h.dir.ino) {
			continue
		}
		l, ok := m.index[ino]
		if ok && l.bad == "" && l.rec.Dir == h.dir.ino && l.rec.Name == h.name {
			continue
		}
		what := "no line"
		switch {
		case l.bad != "":
			what = l.bad
		case ok:
			what = fmt.Sprintf("the line says %v/%q", l.rec.Dir, l.rec.Name)
		}
		m.find(IndexWrong, ino.String(), m.pathOf(ino), func() {
			m.setLine(ino, &mds.IndexRecord{Dir: h.dir.ino, Name: h.name})
		}, "it lives in %v; %s", h, what)
	}
	for _, ino := range sortedKeys(m.index) {
		l := m.index[ino]
		if l.bad == "" && l.rec.Dir.IsStrayDir() {
			continue // a removed directory's, for as long as old lines may lead to it (mds/internal/namespace), or left by a crash
		}
		if len(m.homes[ino]) == 0 && !m.touched[ino] && !m.inTransit(ino) && !m.sparesDir(l.rec.Dir) { // that one's home is in a table of moves
			m.find(IndexStale, ino.String(), "", func() { m.setLine(ino, nil) }, "the line says %v/%q", l.rec.Dir, l.rec.Name)
		}
	}
}

// checkNumbers: no number in use can be given out again.
func (m *Model) checkNumbers() {
	if m.inoEnd == 0 {
		return // no journal was read
	}
	for _, ino := range sortedKeys(m.homes) {
		if ino < wire.FirstFreeIno || m.spares(m.allocator(ino)) {
			continue
		}
		in := m.inoEnd
		if o := m.giver(ino); o != nil {
			if ino >= o.inoEnd && uint64(ino)>>40 == uint64(o.inoEnd)>>40 {
				m.find(InoAboveTable, ino.String(), m.pathOf(ino), func() { o.inoEnd = max(o.inoEnd, ino+1) }, "numbers from %v on are free, says the journal of rank %d", o.inoEnd, o.Rank)
			}
			continue
		}
		if len(m.p.InoRanges) > 0 && !slices.Contains(m.p.InoRanges, uint64(ino)>>40) {
			m.find(InoAboveTable, ino.String(), m.pathOf(ino), nil, "of no range that the monitors gave to rank %d", m.p.Rank)
			continue
		}
		if ino >= in && uint64(ino)>>40 == uint64(in)>>40 {
			m.find(InoAboveTable, ino.String(), m.pathOf(ino), func() { m.inoEnd = max(m.inoEnd, ino+1) }, "numbers from %v on are free, says the journal", in)
		}
	}
}

// giver is the other rank whose range ino is of; nil: none.
func (m *Model) giver(ino wire.Ino) *ledger {
	for _, r := range m.ranks() {
		if o := m.others[r]; o != nil && slices.Contains(o.InoRanges, uint64(ino)>>40) {
			return o
		}
	}
	return nil
}

// Floor is the number below which a rank may give out nothing any more before a repair, with room for the inodes that it
// makes.
func (m *Model) Floor(rank wire.Rank) (floor, free wire.Ino) {
	top := m.inoEnd
	if o := m.others[rank]; o != nil {
		top = o.inoEnd
	}
	in := uint64(top) >> 40
	for ino := range m.homes {
		if uint64(ino)>>40 == in {
			top = max(top, ino+1)
		}
	}
	for ino := range m.data {
		if uint64(ino)>>40 == in {
			top = max(top, ino+1)
		}
	}
	return top + repairInos, top
}

const repairInos = 64 // numbers that a repair may use

func (m *Model) checkPool() {
	for _, i := range m.journals {
		if (i+1)*journal.ObjectBytes <= uint64(m.expire) {
			obj := wire.ObjectID{Pool: m.p.MetaPool, Name: journal.ObjectName(mds.JournalPrefix(m.p.Rank), i)}
			m.find(JournalLeftover, obj.String(), "", func() { m.dropObject(obj, &m.journals, i) }, "the journal begins at %d", m.expire)
		}
	}
	for _, r := range m.ranks() {
		if o := m.others[r]; o != nil {
			for _, i := range o.journals {
				if (i+1)*journal.ObjectBytes <= uint64(o.expire) {
					obj := wire.ObjectID{Pool: m.p.MetaPool, Name: journal.ObjectName(mds.JournalPrefix(r), i)}
					m.find(JournalLeftover, obj.String(), "", func() { m.dropObject(obj, &o.journals, i) }, "the journal of rank %d begins at %d", r, o.expire)
				}
			}
		}
	}
	slices.Sort(m.unknown)
	for _, u := range m.unknown {
		m.find(ObjectUnknown, u, "", nil, "no rank makes such an object")
	}
}
