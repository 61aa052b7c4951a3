package fsck

import (
	"slices"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// checkOtherPools reports a file that has objects outside its pool, unless they are those of a move, which
// its rank will remove. A record that is older than the objects may name the wrong copy. So the repair never
// removes the larger one.
func (m *Model) checkOtherPools(h *name) (found bool) {
	in := h.rec.Inode
	layout := mds.LayoutOf(in)
	moving := mds.OtherPoolOf(in)
	var foreign []Block
	ownBytes := m.soundBytes[in.Ino]
	for _, b := range m.data[in.Ino] {
		switch b.Pool {
		case layout.Pool:
			ownBytes += b.Size
		case moving:
		default:
			foreign = append(foreign, b)
		}
	}
	if len(foreign) == 0 || h.rec.Type != modeReg {
		return false
	}
	pool, foreignBytes := fullestPool(foreign)
	var repair func()
	switch {
	case foreignBytes <= max(ownBytes, uint64(len(in.Inline))) || top(in) == 0:
		repair = func() { m.dropBlocks(in.Ino, foreign) }
	case ownBytes == 0 && len(in.Inline) == 0 && !isClone(in):
		layout.Pool = pool
		repair = func() { m.rewrite(h, func() { mds.SetLayout(in, layout) }) }
	}
	m.find(DataOtherPool, in.Ino.String(), m.pathOf(in.Ino), repair, "%d bytes in pool %d, and %d in its own", foreignBytes, pool, ownBytes)
	return true
}

// isClone also holds for a file whose origins cannot be read.
func isClone(in *mds.InodeRecord) bool {
	origins, _, err := mds.SnapshotsOf(in)
	return len(origins) > 0 || err != nil
}

// fullestPool returns the pool that has the most bytes of some objects, and those bytes.
func fullestPool(blocks []Block) (pool uint32, bytes uint64) {
	sums := map[uint32]uint64{}
	for _, b := range blocks {
		sums[b.Pool] += b.Size
		if sums[b.Pool] >= bytes {
			pool = b.Pool
			bytes = sums[b.Pool]
		}
	}
	return pool, bytes
}

func (m *Model) dropBlocks(ino wire.Ino, blocks []Block) {
	dropped := map[Block]bool{}
	for _, b := range blocks {
		dropped[b] = true
		m.cut = append(m.cut, DataChange{Object: wire.DataObject(b.Pool, ino, b.Index), Remove: true})
	}
	m.data[ino] = slices.DeleteFunc(m.data[ino], func(b Block) bool { return dropped[b] })
}
