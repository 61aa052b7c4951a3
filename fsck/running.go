package fsck

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A repair can work on the ranks in Params.Down while the others run. What belongs to the former
// stands still, and so does every operation between the two groups. The rest changes under the reading,
// so three rules hold:
//
//   - The statistics, data and index entries of running ranks are not checked.
//   - A finding is fixed only if earlier readings have had it too (Params.Confirmed).
//   - If the fixes would change anything of a running rank, the caller writes none of them (Affected).

// Runs reports whether a rank may change its journal and its directories during a reading.
func (p *Params) Runs(rank wire.Rank) bool { return p.Live && !slices.Contains(p.Down, rank) }

// besideRanks reports whether this is a repair that running ranks do not wait for.
func (m *Model) besideRanks() bool { return len(m.p.Down) > 0 }

// spares reports whether a repair must leave a rank alone.
func (m *Model) spares(rank wire.Rank) bool {
	return m.besideRanks() && rank != wire.NoRank && m.p.Runs(rank)
}

// sparesDir reports the same of a directory.
func (m *Model) sparesDir(dir wire.Ino) bool { return m.runningOwner(dir) != wire.NoRank }

// sparesAName reports whether a running rank has the inode or one of its names.
func (m *Model) sparesAName(ino wire.Ino) bool {
	return slices.ContainsFunc(slices.Concat(m.homes[ino], m.remotes[ino]), func(n *name) bool { return m.sparesDir(n.dir.ino) })
}

// sparesAllNames reports whether running ranks have the inode and all its names.
func (m *Model) sparesAllNames(ino wire.Ino) bool {
	return !slices.ContainsFunc(slices.Concat(m.homes[ino], m.remotes[ino]), func(n *name) bool { return !m.sparesDir(n.dir.ino) })
}

// sparesOrphan reports whether a running rank may yet get the inode of some data objects, from a
// mount that has created the file under a delegation.
func (m *Model) sparesOrphan(ino wire.Ino) bool {
	_, indexed := m.index[ino]
	return !indexed && m.spares(m.allocator(ino))
}

// standsStill reports whether an inode is in a links directory of a rank that is down. The journal of
// a running rank may mention it, but only because that rank has one of its names.
func (m *Model) standsStill(in *inode) bool {
	home := in.home()
	return home != nil && home.dir.IsLinksDir() && slices.Contains(m.p.Down, home.dir.SystemRank())
}

// allocator is the rank from whose ranges ino is.
func (m *Model) allocator(ino wire.Ino) wire.Rank {
	if o := m.giver(ino); o != nil {
		return o.Rank
	}
	return m.p.Rank
}

// runningOwner returns the running rank that has a directory, or NoRank. Unlike rankOf, it follows
// every home of an ancestor that has several.
func (m *Model) runningOwner(dir wire.Ino) wire.Rank {
	if !m.besideRanks() {
		return wire.NoRank
	}
	seen := map[wire.Ino]bool{}
	for next := []wire.Ino{dir}; len(next) > 0; next = next[1:] {
		at := next[0]
		if rank := at.SystemRank(); m.spares(rank) {
			return rank
		} else if rank != wire.NoRank || seen[at] {
			continue
		}
		seen[at] = true
		for _, h := range m.homes[at] {
			next = append(next, h.dir.ino)
		}
	}
	return wire.NoRank
}

// noteOwners records what the running ranks have, before fixes move anything.
func (m *Model) noteOwners() {
	m.ownersBefore = map[wire.Ino]wire.Rank{}
	for ino := range m.dirs {
		if rank := m.runningOwner(ino); rank != wire.NoRank {
			m.ownersBefore[ino] = rank
		}
	}
}

// unconfirmed returns the keys of the findings that may be nothing but work in progress.
func (m *Model) unconfirmed(found []Finding) map[string]bool {
	keys := map[string]bool{}
	for i := range found {
		if key := found[i].Key(); m.besideRanks() && !m.p.Confirmed[key] {
			keys[key] = true
		}
	}
	return keys
}

// unlessRootRuns returns a fix that needs /lost+found, or nil. Nameless data can wait for a later
// repair, because nothing frees it.
func (m *Model) unlessRootRuns(fix func()) func() {
	if m.sparesDir(wire.RootIno) {
		return nil
	}
	return fix
}

// checkSharedCharge checks how an inode is counted if a running rank has it or one of its names.
func (m *Model) checkSharedCharge(h *name) {
	ino, far := h.rec.Ino, m.remotes[h.rec.Ino][0]
	if m.sparesAllNames(ino) {
		return
	}
	// A subtree root records what its name counts. The side that is down adopts the other one's figures.
	fix := func() { m.recharge(h) }
	what := m.wrongCharge(h, !m.touched[ino] && !m.owing[ino])
	switch recorded := nestOf(h.rec.Inode); {
	case !h.isDir():
	case far.rec.Nest == nil || *far.rec.Nest == recorded:
		return
	case m.sparesDir(h.dir.ino):
		what, fix = uncountedSubtree, func() { m.rewrite(far, func() { far.rec.Nest = &recorded }) }
	default:
		what, fix = uncountedSubtree, func() { m.rewrite(h, func() { h.rec.Inode.Nest = new(*far.rec.Nest) }) }
	}
	if what != "" {
		m.find(RstatCharge, ino.String(), m.pathOf(ino), fix, "%s", what)
	}
}

// namedByRunning lists the subtrees of a rank whose names are with running ranks. It must compare
// their sums with what those count.
func (m *Model) namedByRunning(rank wire.Rank) (roots []wire.Ino) {
	for _, k := range m.sortedLines() {
		if row := m.lines[k]; m.spares(k.by) && row.Named && row.Rank == rank {
			roots = append(roots, k.ino)
		}
	}
	return roots
}

// Affected lists the running ranks whose directories or journals a salvage or a repair has changed in
// the model. If there is one, nothing may be written.
func (m *Model) Affected() []wire.Rank {
	m.link()
	ranks := map[wire.Rank]bool{}
	for rank := range m.amendments {
		ranks[rank] = true
	}
	for ino, d := range m.dirs {
		if !d.write {
			continue
		}
		ranks[m.runningOwner(ino)] = true
		if rank, ran := m.ownersBefore[ino]; ran {
			ranks[rank] = true
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(ranks)), func(rank wire.Rank) bool { return !m.spares(rank) })
}
