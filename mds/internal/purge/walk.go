// Package purge does a rank's work on data objects. It deletes those of unlinked files (Queue) and
// truncated files (Truncator), and finds where a file's data ends (IO.ProbeSize).
//
// It stores nothing. The rank journals each intent, as a stray dentry or in the inode, and starts
// the work again after a replay.
package purge

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

const (
	shortWalk   = 32   // the longest range whose objects are all visited without a listing
	BlindWalk   = 1024 // objects visited after a refused listing, before the next attempt
	probeFlight = 64   // stats in flight for one size probe
)

// IO is how the package reaches the OSDs.
type IO struct {
	Store objio.Store
	Env   *env.Env
}

// walk yields the indexes of a file's objects that may exist in a range. It lists a long range at
// the OSDs, so its cost follows the file's data and not its length.
type walk struct {
	file      *cache.Inode
	layout    wire.Layout // zero unless it is a regular file
	next, end uint64      // not listed yet
	listed    []uint64    // listed and not yet taken
	listing   bool
	inFlight  int // operations on objects that were taken
}

func newWalk(f *cache.Inode, fromByte, toByte uint64) *walk {
	w := &walk{file: f}
	if f.IsReg() {
		w.layout = f.Rec.Layout()
	}
	w.next, w.end = w.layout.Objects(fromByte, toByte)
	return w
}

func (w *walk) object(index uint64) wire.ObjectID {
	return wire.DataObject(w.layout.Pool, w.file.Ino(), index)
}

// take returns the next index. If there is none and the walk is not done, it needs a listing.
func (w *walk) take() (index uint64, ok bool) {
	switch {
	case len(w.listed) > 0:
		index, w.listed = w.listed[0], w.listed[1:]
		return index, true
	case w.next < w.end && w.end-w.next <= shortWalk:
		w.next++
		return w.next - 1, true
	}
	return 0, false
}

func (w *walk) done() bool { return len(w.listed) == 0 && w.next >= w.end }

// list fetches the next indexes of w and then calls resume.
func (io IO) list(w *walk, resume func()) {
	w.listing = true
	first := w.object(w.next)
	io.Store.Do(0, first, wire.ListObjects(w.next, w.end, wire.MaxListed), func(e uint32, res []wire.ObjResult) {
		w.listing = false
		if l, err := wire.DecodeListing(res, w.next, w.end); e == 0 && err == nil {
			for _, o := range l.Objects {
				w.listed = append(w.listed, o.Index)
			}
			w.next = l.Next
		} else { // an OSD of an earlier release cannot list
			io.Env.Debugf("list from %v: errno %d, %v: visiting every object", first, e, err)
			for stop := min(w.end, w.next+BlindWalk); w.next < stop; w.next++ {
				w.listed = append(w.listed, w.next)
			}
		}
		resume()
	})
}

// advance visits objects until limit are in flight, and reports whether the walk has finished. If
// it needs a listing, it calls resume when that has arrived.
func (io IO) advance(w *walk, limit int, visit func(index uint64), resume func()) bool {
	for !w.done() && !w.listing && w.inFlight < limit {
		if index, ok := w.take(); ok {
			w.inFlight++
			visit(index)
		} else {
			io.list(w, resume)
		}
	}
	return w.inFlight == 0 && w.done()
}

// ProbeSize finds the size of a file whose writer vanished and could write up to limit (R1).
func (io IO) ProbeSize(f *cache.Inode, limit uint64, done func(size uint64)) {
	w, size := newWalk(f, f.Rec.Size, limit), f.Rec.Size
	var next func()
	stat := func(i uint64) {
		io.Store.Do(0, w.object(i), []wire.ObjOp{{Kind: wire.ObjStat}}, func(e uint32, res []wire.ObjResult) {
			switch {
			case e != 0 && e != objio.NotFound: // its reads then fail, which is better than a file that ends early
				size = max(size, min(limit, w.layout.FileEnd(i, uint64(w.layout.ObjectSize))))
			case e == 0 && len(res) > 0 && res[0].Size > 0:
				size = max(size, w.layout.FileEnd(i, res[0].Size))
			}
			w.inFlight--
			next()
		})
	}
	next = func() {
		if io.advance(w, probeFlight, stat, next) {
			done(size)
		}
	}
	next()
}
