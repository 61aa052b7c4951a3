package migrate

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// A directory that has never had an entry moves without a trim. The journal has only its header and its
// dentry, and a replay drops both when it reaches the commit. So it is enough to write its object.

// flushAlone takes the place of a trim, if the root is such a directory.
func (x *export) flushAlone() bool {
	x.alone = x.Root.NeverFilled() && x.Subtrees.Get(x.Root.Ino()) == nil
	if !x.alone {
		return false
	}
	x.trimTo, x.earlierFlushes = 0, nil
	x.Cache.Flush(x.Root.Dir())
	if x.phase == Trimming {
		// The flush of a former parent could overwrite the importer's entry in the index.
		for _, d := range x.Cache.DirtyDirs() {
			if d.Flushing() {
				x.earlierFlushes = append(x.earlierFlushes, d)
			}
		}
	}
	return true
}

// flushedAlone reports whether those writes have ended. Only the freeze waits for them.
func (x *export) flushedAlone() bool {
	if x.phase != Trimming {
		return true
	}
	x.earlierFlushes = slices.DeleteFunc(x.earlierFlushes, func(d *cache.Dir) bool { return !d.Flushing() })
	return len(x.earlierFlushes) == 0 && !x.Root.Dir().Dirty()
}
