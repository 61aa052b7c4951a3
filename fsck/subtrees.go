package fsck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// The tree determines the subtree tables. A directory whose inode is in a links directory is a
// subtree root. The rank of that links directory has an Imported row, the rank of its dentry has an
// Exported row, and no other rank claims it. A repair first fixes the tree, for which the rows are
// only hints, and then derives the rows from it.

// rows are the rows of one directory, by rank.
type rows map[wire.Rank]*mds.MoveRecord

// checkSubtrees: the subtree tables of all ranks say what the tree says.
func (m *Model) checkSubtrees() {
	stored := map[wire.Ino]rows{}
	for ino, homes := range m.homes {
		if homes[0].isDir() && homes[0].dir.isLinks(m) {
			stored[ino] = rows{}
		}
	}
	for k, row := range m.lines {
		if stored[k.ino] == nil {
			stored[k.ino] = rows{}
		}
		stored[k.ino][k.by] = row
	}
	for _, ino := range sortedKeys(stored) {
		have := stored[ino]
		want, known := m.deriveRows(ino, have)
		if !known {
			continue
		}
		var wrong []wire.Rank
		var text []string
		for _, rank := range m.ranks() {
			if !agrees(have[rank], want[rank], have) {
				wrong = append(wrong, rank)
				text = append(text, fmt.Sprintf("rank %d has %s instead of %s", rank, rowText(have[rank]), rowText(want[rank])))
			}
		}
		if len(wrong) > 0 {
			m.find(SubtreeTable, ino.String(), m.pathOf(ino), func() {
				for _, rank := range m.ranks() {
					if !m.spares(rank) || slices.Contains(wrong, rank) {
						m.setRow(rank, ino, want[rank])
					}
				}
			}, "%s", strings.Join(text, "; "))
		}
	}
}

// deriveRows returns the rows that the tree requires for ino. It does not know them while the ranks
// have yet to settle a migration or transaction, or if an earlier phase has found the tree broken.
func (m *Model) deriveRows(ino wire.Ino, have rows) (want rows, known bool) {
	homes, names := m.homes[ino], m.remotes[ino]
	switch {
	case m.inTransit(ino) || m.doubt[ino] || len(homes) > 1:
		return nil, false
	case len(homes) == 0:
		return nil, len(names) == 0 && m.dirs[ino] == nil
	case !homes[0].isDir() || !homes[0].dir.isLinks(m):
		return nil, len(names) == 0
	case len(names) != 1:
		return nil, false
	}
	n := names[0]
	holder, namer := homes[0].dir.ino.SystemRank(), m.rankOf(n.dir.ino)
	for d := range n.dir.andWholes {
		if namer == wire.NoRank || m.doubt[d.ino] {
			return nil, false
		}
	}
	exported := mds.MoveRecord{Ino: ino, State: mds.MoveExported, Rank: holder, Named: true,
		Parent: n.dir.whole().ino, Name: n.name, Path: m.pathOf(ino)}
	for _, row := range have {
		exported.Attempt = max(exported.Attempt, row.Attempt)
	}
	imported := exported
	imported.State, imported.Rank, imported.Named = mds.MoveImported, namer, false
	if holder == namer { // the rank links inode and dentry when it starts
		return rows{holder: &imported}, true
	}
	imported.Parent = n.dir.known().ino
	return rows{holder: &imported, namer: &exported}, true
}

// agrees reports whether a rank's row is the wanted one, or becomes it once the ranks run. Either may
// be nil. all are the stored rows of the directory.
func agrees(have, want *mds.MoveRecord, all rows) bool {
	switch {
	case want == nil: // an Exported row without a dentry goes when its rank has answered
		return have == nil || !have.Taken() && !have.Named
	case have == nil || have.State != want.State || have.Named != want.Named || have.Parent != want.Parent || have.Name != want.Name:
		return false
	case !want.Taken():
		return have.Rank == want.Rank
	}
	namer := all[want.Rank] // it announces itself, and the higher attempt number wins
	return have.Rank == want.Rank && (namer == nil || namer.Attempt >= have.Attempt) || namer != nil && namer.Attempt > have.Attempt
}

func rowText(row *mds.MoveRecord) string {
	switch {
	case row == nil || !row.Taken() && !row.Named:
		return "no row"
	case row.Taken():
		return fmt.Sprintf("%v/%q imported from rank %d", row.Parent, row.Name, row.Rank)
	}
	return fmt.Sprintf("%v/%q exported to rank %d", row.Parent, row.Name, row.Rank)
}

// setRow replaces a row of a rank's table. nil removes it.
func (m *Model) setRow(rank wire.Rank, ino wire.Ino, row *mds.MoveRecord) {
	if row == nil {
		if m.lines[lineKey{rank, ino}] == nil {
			return
		}
		row = &mds.MoveRecord{Ino: ino}
	}
	m.moves(rank, []mds.MoveRecord{*row})
	e := m.amendment(rank)
	e.Moves = append(e.Moves, *row)
}

func (m *Model) amendment(rank wire.Rank) *mds.EntryRecord {
	if m.amendments[rank] == nil {
		m.amendments[rank] = &mds.EntryRecord{}
	}
	return m.amendments[rank]
}

// Amendment returns the entry that a repair or a salvage appends to the journal of a rank, or nil.
func (m *Model) Amendment(rank wire.Rank) *mds.EntryRecord { return m.amendments[rank] }
