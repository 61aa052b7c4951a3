package fsck

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// EndHandovers follows all facts and precedes FinishSalvage. Ranks settle migrations and transactions
// from each other's journals, which they cannot do after a loss. So it ends all migrations, and
// aborts all transactions except those committed among ranks that have kept their tables. It also
// empties the subtree tables that may be outdated, which the repair then derives from the tree.
// The changes are in each rank's Amendment.
func (m *Model) EndHandovers(salvaged map[wire.Rank]*Salvage) {
	m.completeRecords()
	m.link()
	m.noteOwners()
	outdated := func(rank wire.Rank) bool { return salvaged[rank] != nil && salvaged[rank].TablesLost }
	for _, k := range slices.SortedFunc(maps.Keys(m.parts), partKey.compare) {
		if m.spares(k.of) && m.spares(k.by) { // they settle it with each other
			continue
		}
		if left := m.commits[partKey{k.by, k.by, k.id}]; !slices.Contains(left, k.of) || outdated(k.by) ||
			slices.ContainsFunc(left, outdated) || slices.ContainsFunc(m.ranksAbout(m.parts[k]), outdated) {
			delete(m.parts, k)
			e := m.amendment(k.of)
			e.Parts = append(e.Parts, mds.PartRecord{By: k.by, ID: k.id})
		}
	}
	for _, k := range m.sortedLines() {
		row := m.lines[k]
		if m.spares(k.by) && m.spares(row.Rank) {
			continue
		}
		if row.Pending() && len(m.homes[k.ino]) == 0 { // the exporter has let go of it
			m.finishImport(k.by, row, salvaged[k.by] != nil)
		}
		if row.Pending() || outdated(k.by) {
			m.setRow(k.by, k.ino, nil)
		}
	}
}

// ranksAbout lists the ranks that have the inodes of a transaction, or names of them.
func (m *Model) ranksAbout(p *mds.PartRecord) (ranks []wire.Rank) {
	for _, ino := range p.About() {
		for _, n := range slices.Concat(m.homes[ino], m.remotes[ino]) {
			ranks = append(ranks, m.rankOf(n.dir.ino))
		}
	}
	return ranks
}

func (k partKey) compare(o partKey) int {
	return cmp.Or(cmp.Compare(k.of, o.of), cmp.Compare(k.by, o.by), cmp.Compare(k.id, o.id))
}

// finishImport puts the inode of an Importing row into the importer's links directory.
func (m *Model) finishImport(rank wire.Rank, row *mds.MoveRecord, salvaged bool) {
	rec, err := mds.DecodeDentry(row.Dentry)
	if err != nil || rec.Inode == nil {
		return // the repair reports the dangling name
	}
	if len(row.Header) > 0 {
		rec.Inode.Pin, rec.Inode.Backs = row.Pin, []mds.BackPointer{{Dir: row.Parent, Name: row.Name}}
	}
	links := m.dir(wire.LinksDir(rank, mds.ShardOf(row.Ino)))
	n := m.addHome(links, mds.StrayName(row.Ino), rec.Inode)
	if salvaged {
		return
	}
	links.write = false // the object may lack records of the rank's journal, so this one follows them there
	m.amendment(rank).AddDentry(links.ino, n.name, &n.rec, &links.hdr)
}
