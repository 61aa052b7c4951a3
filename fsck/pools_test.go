package fsck

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// An old disk or a lost journal can leave a record that knows nothing of a move. The repair must not
// remove the only complete copy.
func TestObjectsInAnotherPool(t *testing.T) {
	const (
		file       = wire.Ino(1<<40 + 1)
		own, other = 2, 3
		object     = 4 << 20
	)
	for name, c := range map[string]struct {
		own, other uint64 // objects
		pool       uint32 // after the repair
		removed    int
	}{
		"an unfinished copy":    {2, 1, own, 1},
		"a finished copy":       {2, 2, own, 2},
		"an unfinished removal": {1, 2, own, 0},
		"a finished move":       {0, 2, other, 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(Params{MetaPool: 1, DataPool: own, AddedPools: []uint32{other}, InoRanges: []uint64{1}})
			in := m.freshInode(file, modeReg|0o644)
			in.Size = 2 * object
			mds.SetLayout(in, wire.PlainLayout(own, object))
			m.record(m.dir(wire.RootIno), "f", mds.DentryRecord{Version: 1, Kind: mds.DentryHome, Ino: file, Type: modeReg, Inode: in})
			for pool, objects := range map[uint32]uint64{own: c.own, other: c.other} {
				for index := range objects {
					m.data[file] = append(m.data[file], Block{Index: index, Size: object, Pool: pool})
				}
			}
			if !slices.ContainsFunc(m.Check(), func(f Finding) bool { return f.Code == DataOtherPool }) {
				t.Fatal("it is not found")
			}
			m.Repair(0)
			inOwnPool := func(change DataChange) bool { return change.Object.Pool == own }
			if in.Pool != c.pool || len(m.cut) != c.removed || slices.ContainsFunc(m.cut, inOwnPool) {
				t.Errorf("the repair gives it pool %d, and changes %+v", in.Pool, m.cut)
			}
		})
	}
}
