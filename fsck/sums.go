package fsck

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Recursive statistics (mds/internal/rstat). What a directory's header counts for its names is exact
// at every moment. What the directory above counts for it may lag, but only where the journal
// speaks of the directory or lists it as owing: elsewhere nobody would ever correct it.

func (m *Model) system(ino wire.Ino) bool { return ino != wire.RootIno && ino < wire.FirstFreeIno }

// nestOf is what the directory above counts of an inode.
func nestOf(in *mds.InodeRecord) mds.NestRecord {
	if in.Nest == nil {
		return mds.NestRecord{}
	}
	return *in.Nest
}

func chargeOf(in *mds.InodeRecord) mds.NestRecord {
	n := mds.NestRecord{RBytes: in.Size, RFiles: 1, RCtime: in.Ctime, RXattrBytes: uint64(in.XattrBytes), RLinks: uint64(in.Links)}
	if in.ChargesOwners {
		n.Owners = mds.OwnerShare(in)
	}
	return n
}

// chargeIn is the part of a file's statistics that its charged name stores.
func chargeIn(n mds.NestRecord) mds.ChargeRecord {
	return mds.ChargeRecord{Bytes: n.RBytes, XattrBytes: n.RXattrBytes, Links: n.RLinks, Owners: n.Owners}
}

func addSums(s *mds.NestRecord, c mds.NestRecord) {
	s.RBytes, s.RFiles, s.RSubdirs = s.RBytes+c.RBytes, s.RFiles+c.RFiles, s.RSubdirs+c.RSubdirs
	s.RXattrBytes, s.RLinks = s.RXattrBytes+c.RXattrBytes, s.RLinks+c.RLinks
	s.RCtime = wire.MaxTime(s.RCtime, c.RCtime)
}

// sumOf is what d's names count for; false: one cannot be read.
func (m *Model) sumOf(d *dir) (s mds.NestRecord, ok bool) {
	s = d.foldedAll().Rstat
	s.RChange = d.hdr.RChange        // it is no sum
	s.Owners = outwardOwners(&d.hdr) // ownersAgree checks it
	if h := m.homes[d.ino]; len(h) > 0 {
		s.RXattrBytes += mds.OwnBytes(h[0].rec.Inode)
	}
	for _, f := range d.frags {
		s.RCtime = wire.MaxTime(s.RCtime, f.hdr.RCtime)
	}
	for _, f := range d.far {
		if c := m.remotes[f.ino][0].rec.Nest; c != nil {
			addSums(&s, *c)
		}
	}
	for _, n := range d.all() {
		switch {
		case n.bad != "":
			return s, false
		case n.null():
		case n.isDir():
			addSums(&s, nestOf(n.rec.Inode))
			addSums(&s, mds.NestRecord{RSubdirs: 1, RCtime: n.rec.Inode.Ctime})
		case n.home():
			addSums(&s, chargeOf(n.rec.Inode))
		case n.rec.Nest != nil: // a directory of another rank
			addSums(&s, *n.rec.Nest)
			s.RSubdirs++
		case n.rec.Charge != nil:
			c := n.rec.Charge
			addSums(&s, mds.NestRecord{RBytes: c.Bytes, RFiles: 1, RXattrBytes: c.XattrBytes, RLinks: c.Links})
			if h := m.homes[n.rec.Ino]; len(h) > 0 {
				s.RCtime = wire.MaxTime(s.RCtime, nestOf(h[0].rec.Inode).RCtime)
			}
		}
	}
	return s, true
}

// sumsOf is what d's header says.
func sumsOf(d *dir) mds.NestRecord {
	h := &d.hdr
	return mds.NestRecord{RBytes: h.RBytes, RFiles: h.RFiles, RSubdirs: h.RSubdirs, RCtime: h.RCtime,
		RChange: h.RChange, RXattrBytes: h.RXattrBytes, RLinks: h.RLinks, Owners: outwardOwners(h)}
}

// counted reports whether d is a directory of the tree, whose sums count.
func (m *Model) counted(d *dir) bool {
	h := m.homes[d.ino]
	return d.hasHdr && !m.system(d.ino) && len(h) > 0 && !h[0].dir.isStray(m)
}

func (m *Model) checkSums() {
	bySettling := func() {} // repairPhase settles all when a phase has mended something
	for _, ino := range sortedKeys(m.homes) {
		h := m.homes[ino][0]
		if h.dir.isLinks(m) && len(m.remotes[ino]) > 0 && !m.doubt[ino] {
			if m.sparesAName(ino) {
				m.checkSharedCharge(h)
			} else if what := m.wrongCharge(h, !m.touched[ino] && !m.owing[ino]); what != "" {
				m.find(RstatCharge, ino.String(), m.pathOf(ino), bySettling, "%s", what)
			}
		}
	}
	for _, d := range m.sortedDirs() {
		if !m.counted(d) || m.sparesDir(d.ino) {
			continue
		}
		sum, readable := m.sumOf(d)
		if !readable {
			continue
		}
		has := sumsOf(d)
		sum.RCtime = wire.MaxTime(sum.RCtime, has.RCtime) // what changed last may be gone
		if has != sum {
			m.find(RstatSums, d.ino.String(), m.pathOf(d.ino), bySettling, "its header counts %v; its names %v", &has, &sum)
		} else if !m.ownersAgree(d) {
			m.find(RstatSums, d.ino.String(), m.pathOf(d.ino), bySettling, "its usage by user and group differs from that of its entries")
		}
		if h := m.homes[d.ino][0]; d.ino != wire.RootIno && d.of == nil && nestOf(h.rec.Inode) != has && !d.journal && !m.owing[d.ino] && !m.sparesAName(d.ino) {
			above := nestOf(h.rec.Inode)
			m.find(RstatStale, d.ino.String(), m.pathOf(d.ino), bySettling, "it holds %v; above it counts as %v", &has, &above)
		}
	}
}

const uncountedSubtree = "it lives with another rank, and its name counts something else than it says"

// wrongCharge says what is wrong with how an inode of several names is counted.
func (m *Model) wrongCharge(h *name, settled bool) string {
	in := h.rec.Inode
	if h.isDir() {
		far := m.remotes[in.Ino][0]
		if settled && !m.touched[far.dir.ino] && (far.rec.Nest == nil || *far.rec.Nest != nestOf(in)) {
			return uncountedSubtree
		}
		return ""
	}
	if len(in.Backs) > 0 && !m.covers(in.Backs[0].Dir) {
		return "" // it is counted outside the subtree
	}
	charged := false
	for _, n := range m.remotes[in.Ino] {
		if n.rec.Charge == nil {
			continue
		}
		if (!settled || m.touched[n.dir.ino]) && m.rankOf(n.dir.ino) != h.dir.ino.SystemRank() {
			return "" // that name's rank is told with a message of its own
		}
		switch {
		case len(in.Backs) == 0 || in.Backs[0] != mds.BackPointer{Dir: n.dir.known().ino, Name: n.name}:
			return n.String() + " counts it and is not its first name"
		case in.Nest == nil || chargeIn(*in.Nest) != *n.rec.Charge:
			if !settled && len(m.others) > 0 {
				return "" // the name has come to this rank, and with it what another one counted there: the inode hears of it
			}
			return n.String() + " counts other bytes than the inode says"
		}
		charged = true
	}
	switch {
	case !charged && in.Nest != nil && settled:
		return "the inode says that it is counted, and no name does"
	case settled && nestOf(in) != chargeOf(in):
		return "what is counted is not its size and last change, or nothing is"
	}
	return ""
}

// rankOf is who has a directory: that of the first one above which is at home in a links directory, or of the root.
func (m *Model) rankOf(ino wire.Ino) wire.Rank {
	for range len(m.dirs) + 1 { // a longer way is a loop
		if at := ino.SystemRank(); at != wire.NoRank || len(m.homes[ino]) != 1 {
			return at
		}
		ino = m.homes[ino][0].dir.ino
	}
	return wire.NoRank
}

// settle makes all sums right, from the leaves up.
func (m *Model) settle() {
	m.link()
	for _, ino := range sortedKeys(m.homes) {
		if h := m.homes[ino][0]; !h.isDir() && h.dir.isLinks(m) && len(m.remotes[ino]) > 0 && !m.doubt[ino] && !m.sparesAName(ino) && m.wrongCharge(h, true) != "" {
			m.recharge(h)
		}
	}
	depth, changed := map[*dir]int{}, map[wire.Ino]bool{} // changed: a subdirectory's statistics have
	dirs := m.sortedDirs()
	for _, d := range dirs {
		for at := d.ino; depth[d] < 4096 && at != wire.RootIno && len(m.homes[at]) > 0; at = m.above(at) {
			depth[d]++
		}
	}
	slices.SortStableFunc(dirs, func(a, b *dir) int { return cmp.Compare(depth[b], depth[a]) })
	for _, d := range dirs {
		sum, readable := m.sumOf(d)
		if !readable || !m.counted(d) || m.sparesDir(d.ino) {
			continue
		}
		m.settleOwners(d)
		sum.RCtime, sum.Owners = wire.MaxTime(sum.RCtime, d.hdr.RCtime), outwardOwners(&d.hdr)
		if sumsOf(d) != sum || changed[d.ino] {
			sum.RChange += min(sum.RChange, 1) // 0 stays, for older versions
			d.hdr.RChange, d.hdr.RXattrBytes, d.hdr.RLinks = sum.RChange, sum.RXattrBytes, sum.RLinks
			d.hdr.RBytes, d.hdr.RFiles, d.hdr.RSubdirs, d.hdr.RCtime = sum.RBytes, sum.RFiles, sum.RSubdirs, sum.RCtime
			d.touch()
		}
		if m.sparesAName(d.ino) {
			continue // its rank reports the sum when it starts
		}
		if h := m.homes[d.ino][0]; d.ino != wire.RootIno && d.of == nil && nestOf(h.rec.Inode) != sum {
			m.rewrite(h, func() { h.rec.Inode.Nest = &sum })
			changed[h.dir.whole().ino] = true
		}
		for _, n := range m.remotes[d.ino] { // its name is another rank's
			if m.counted(n.dir.whole()) && (n.rec.Nest == nil || *n.rec.Nest != sum) {
				m.rewrite(n, func() { n.rec.Nest = &sum })
				changed[n.dir.whole().ino] = true
			}
		}
	}
}

// recharge counts an inode at its first name and nowhere else.
func (m *Model) recharge(h *name) {
	in := h.rec.Inode
	names := m.remotes[in.Ino]
	first := names[0]
	for _, n := range names {
		if len(in.Backs) > 0 && in.Backs[0] == (mds.BackPointer{Dir: n.dir.known().ino, Name: n.name}) {
			first = n
		}
	}
	for _, n := range names {
		if n != first && n.rec.Charge != nil {
			m.rewrite(n, func() { n.rec.Charge = nil })
		}
	}
	want := chargeOf(in)
	m.rewrite(first, func() { first.rec.Charge = new(chargeIn(want)) })
	m.rewrite(h, func() { in.Nest = &want })
}
