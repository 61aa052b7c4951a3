package walk

import (
	"testing"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Rank 0 has made the directory. The same row at rank 1 says only that its name was renamed to there.
func TestANewDirectoryNeedsItsObjectOnceItIsExported(t *testing.T) {
	const dir = wire.FirstFreeIno
	for rowAt, missing := range map[wire.Rank]bool{0: true, 1: false} {
		inv := newInventory(&namespace{})
		inv.objectless[dir] = place{wire.RootIno, "job"}
		var mkdir mds.EntryRecord
		mkdir.AddDentry(dir, "unused", &mds.DentryRecord{}, &mds.HeaderRecord{Version: 1}) // for its header
		inv.takeHeaders(0, &mkdir)
		inv.takeHeaders(rowAt, &mds.EntryRecord{Moves: []mds.MoveRecord{{Ino: dir, State: mds.MoveExported}}})
		inv.settleDamage(nil)
		if got := inv.hurt[dir] != nil; got != missing {
			t.Errorf("with the row at rank %d, the object counts as missing: %v", rowAt, got)
		}
	}
}
