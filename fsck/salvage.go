package fsck

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// inoMargin is skipped by a salvaged rank. Clients may know numbers from reservations that are lost.
const inoMargin = 1 << 24

// Salvage is what could be read of a damaged journal. Entries hold whole records with versions, so
// those after a gap apply as well.
type Salvage struct {
	Other
	Entries    []*mds.EntryRecord
	TablesLost bool // the last segment is not whole

	tables  []*mds.EntryRecord // the last segment without its records
	missing map[wire.Ino]uint64
}

// AddSalvage takes the place of Entry for that rank. It follows the directory objects. Changes then
// writes the records that those lack.
func (m *Model) AddSalvage(s *Salvage) error {
	s.splitTables()
	s.missing = map[wire.Ino]uint64{}
	stored := map[wire.Ino]uint64{} // an object's header is written last, so it has all before that
	for _, e := range s.Entries {
		fresh := mds.EntryRecord{Headers: e.Headers}
		count := map[wire.Ino]uint64{}
		for _, h := range e.Headers {
			if _, seen := stored[h.Dir]; !seen {
				stored[h.Dir] = m.dir(h.Dir).hdr.Version
			}
		}
		for _, x := range e.Dentries {
			count[x.Dir]++
			if rec, err := mds.DecodeDentry(x.Rec); err != nil || rec.Version > stored[x.Dir] {
				fresh.Dentries = append(fresh.Dentries, x)
			}
		}
		for _, x := range e.Headers { // each record of a directory raises its version by one
			d := m.dir(x.Dir)
			if h, err := mds.DecodeHeaderBytes(x.Rec); err == nil && h.Version > d.hdr.Version {
				d.write = true
				s.missing[d.ino] += h.Version - min(h.Version, d.hdr.Version+count[d.ino]+1)
			}
		}
		if err := m.Entry(s.Rank, &fresh); err != nil {
			return err
		}
		for _, x := range fresh.Dentries {
			m.dirs[x.Dir].names[x.Name].write = true
		}
	}
	for _, e := range s.tables {
		if err := m.Entry(s.Rank, e); err != nil {
			return err
		}
	}
	return nil
}

// splitTables fills tables, which begins with a segment head even if none was read.
func (s *Salvage) splitTables() {
	first := wire.FirstFreeIno
	if len(s.InoRanges) > 0 {
		first = wire.Ino(s.InoRanges[0] << 40)
	}
	inoEnd := first
	s.tables = []*mds.EntryRecord{mds.SegmentHead(first, first+1<<40)}
	for _, e := range s.Entries {
		rest := *e
		rest.Dentries, rest.Headers = nil, nil
		inoEnd = max(inoEnd, e.InoEnd)
		if e.Tables != nil {
			rest.Tables = new(*e.Tables)
			inoEnd, s.tables = max(inoEnd, e.Tables.InoEnd), nil
		}
		s.tables = append(s.tables, &rest)
	}
	head := s.tables[0].Tables
	head.InoEnd = min(inoEnd+inoMargin, head.InoMax)
}

// FinishSalvage follows all facts. It returns the entries of the rank's new journal, and a finding
// for each directory that is known to have lost updates.
func (m *Model) FinishSalvage(s *Salvage) (entries []*mds.EntryRecord, lost []Finding) {
	m.completeRecords()
	m.link()
	head := s.tables[0].Tables
	for _, ino := range sortedKeys(s.missing) {
		d := m.dirs[ino]
		if !d.object && len(m.homes[ino]) == 0 && d.nameCount() == 0 && !ino.IsBaseDir() {
			d.write = false // it was removed
			continue
		}
		head.Owing = append(head.Owing, ino) // a replay would have found their stale statistics
		for _, n := range sortedNames(d) {
			n.bad = "" // without its base, it keeps the xattrs and back-pointers that the journal has
			if n.home() && n.rec.Ino >= wire.FirstFreeIno {
				m.setLine(n.rec.Ino, &mds.IndexRecord{Dir: ino, Name: n.name})
				if d.isLinks(m) {
					head.Owing = append(head.Owing, n.rec.Ino)
				}
			}
		}
		if n := s.missing[ino]; n > 0 && !m.system(ino) && (len(m.homes[ino]) == 0 || !m.homes[ino][0].dir.isStray(m)) {
			info := infoOf(UpdatesLost)
			lost = append(lost, Finding{Code: UpdatesLost, Subject: ino.String(), Path: m.pathOf(ino), Means: info.Means, Repair: info.Repair,
				What: fmt.Sprintf("%d journaled records of the directory and its entries are lost", n), Repaired: true})
		}
	}
	head.Owing = append(head.Owing, m.namedByRunning(s.Rank)...)
	head.Owing = slices.DeleteFunc(head.Owing, func(ino wire.Ino) bool { return ino < wire.FirstFreeIno })
	for _, ino := range sortedKeys(m.index) {
		if m.touched[ino] && len(m.homes[ino]) == 0 && !m.inTransit(ino) && !m.sparesDir(m.index[ino].rec.Dir) {
			m.setLine(ino, nil)
		}
	}
	if e := m.Amendment(s.Rank); e != nil {
		return append(s.tables, e), lost
	}
	return s.tables, lost
}

// keepData extends a file over objects beyond its size. After the loss of journal entries they are
// written data, since a truncation removes objects only once it is journaled.
func (m *Model) keepData(h *name, end uint64) {
	in := h.rec.Inode
	if in.Size+in.Reach == 0 { // a lost entry may have given it another layout, or made it a clone
		m.guessed = append(m.guessed, in)
	}
	m.rewrite(h, func() { in.Size, in.Reach, in.Sparse, in.Inline = end, max(in.Reach, end), true, nil })
}
