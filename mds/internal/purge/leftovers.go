package purge

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

const removalFlight = 16 // operations in flight for one Removal

// Removal deletes the objects that a file has in a pool other than its own.
type Removal struct {
	File *cache.Inode // pinned until Done
	Pool uint32
	End  uint64 // the offset in the file past which there are no objects
	// Yield is asked after each object, and ends the removal early.
	Yield func() bool
	Done  func(finished bool, err error)
}

// Remove runs r. It stops at the first error.
func (io IO) Remove(r Removal) {
	w := newWalk(r.File, 0, r.End)
	w.layout.Pool = r.Pool
	var failure error
	var next func()
	remove := func(index uint64) {
		obj := w.object(index)
		io.Store.Do(r.File.Stamp.Pos(), obj, []wire.ObjOp{{Kind: wire.ObjRemove}}, func(e uint32, _ []wire.ObjResult) {
			if e != 0 && e != objio.NotFound {
				failure = fmt.Errorf("remove %v: errno %d", obj, e)
			}
			w.inFlight--
			next()
		})
	}
	next = func() {
		if failure == nil && !r.Yield() {
			io.advance(w, removalFlight, remove, next)
		}
		if w.inFlight == 0 && !w.listing {
			r.Done(failure == nil && w.done(), failure)
		}
	}
	next()
}
