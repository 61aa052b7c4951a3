package layers

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// unchargedRoot among the roots of a Keep or a layer says that no quota is charged for the layer. It is the
// number of the directory above the root, which has no snapshots.
const unchargedRoot wire.Ino = 2

// Uncharged returns the Keep for the removal of an object whose data the file still has in another pool.
func Uncharged(keep *wire.Keep) *wire.Keep {
	if keep == nil {
		return nil
	}
	return &wire.Keep{ID: keep.ID, Roots: uncharge(keep.Roots)}
}

// Charges reports whether a layer with these roots counts for the quota of a snapshot's directory.
func Charges(roots []wire.Ino, dir wire.Ino) bool {
	return slices.Contains(roots, dir) && !slices.Contains(roots, unchargedRoot)
}

func uncharge(roots []wire.Ino) []wire.Ino {
	switch {
	case len(roots) == 0 || slices.Contains(roots, unchargedRoot):
		return roots
	case len(roots) >= wire.MaxKeepRoots:
		return []wire.Ino{0, unchargedRoot} // 0 stands for any
	}
	return append(slices.Clip(roots), unchargedRoot)
}

// inheritCharge makes a layer uncharged if it gets the data of a layer or a removal with these roots.
func (f *filler) inheritCharge(roots []wire.Ino) {
	if slices.Contains(roots, unchargedRoot) {
		f.Roots = uncharge(f.Roots)
		f.edited = true
	}
}
