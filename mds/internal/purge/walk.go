// Package purge does a rank's work on data objects. It deletes those of unlinked files (Queue) and
// truncated files (Truncator), and finds where a file's data ends (IO.ProbeSize).
//
// It stores nothing. The rank journals each intent, as a stray dentry or in the inode, and starts
// the work again after a replay.
package purge

import (
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

const (
	shortWalk   = 32   // the longest range whose objects are all visited without a listing
	BlindWalk   = 1024 // objects visited after a refused listing, before the next attempt
	probeFlight = 64   // stats in flight for one size probe
)

// Layout is the current state of a file.
type Layout struct {
	Ino   wire.Ino
	Data  wire.Layout // zero unless it is a regular file
	Size  uint64
	Stamp journal.Pos // of its last update, which deletions wait for (ES3)
}

// LayoutOf returns the current layout of in.
func LayoutOf(in *cache.Inode) Layout {
	l := Layout{Ino: in.Ino(), Size: in.Rec.Size, Stamp: in.Stamp.Pos()}
	if in.IsReg() {
		l.Data = in.Rec.Layout()
	}
	return l
}

func (l Layout) object(index uint64) wire.ObjectID { return wire.DataObject(l.Data.Pool, l.Ino, index) }

// Reporter is the rank's log.
type Reporter interface {
	Debugf(format string, args ...any)
	// Fail stops the rank.
	Fail(err error)
}

// IO is how the package reaches the OSDs.
type IO struct {
	Store  objio.Store
	Report Reporter
}

// walk yields the indexes of a file's objects that may exist in a range. It lists a long range at
// the OSDs, so its cost follows the file's data and not its length.
type walk struct {
	next, end uint64   // not listed yet
	listed    []uint64 // listed and not yet taken
	listing   bool
	inFlight  int // operations on objects that were taken
}

func (l Layout) walk(fromByte, toByte uint64) walk {
	next, end := l.Data.Objects(fromByte, toByte)
	return walk{next: next, end: end}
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
func (io IO) list(l Layout, w *walk, resume func()) {
	w.listing = true
	first := l.object(w.next)
	io.Store.Do(0, first, wire.ListObjects(w.next, w.end, wire.MaxListed), func(e uint32, res []wire.ObjResult) {
		w.listing = false
		if l, err := wire.DecodeListing(res, w.next, w.end); e == 0 && err == nil {
			for _, o := range l.Objects {
				w.listed = append(w.listed, o.Index)
			}
			w.next = l.Next
		} else { // an OSD of an earlier release cannot list
			io.Report.Debugf("list from %v: errno %d, %v: visiting every object", first, e, err)
			for stop := min(w.end, w.next+BlindWalk); w.next < stop; w.next++ {
				w.listed = append(w.listed, w.next)
			}
		}
		resume()
	})
}

// advance visits objects until limit are in flight, and reports whether the walk has finished. If
// it needs a listing, it calls resume when that has arrived.
func (io IO) advance(l Layout, w *walk, limit int, visit func(index uint64), resume func()) bool {
	for !w.done() && !w.listing && w.inFlight < limit {
		if index, ok := w.take(); ok {
			w.inFlight++
			visit(index)
		} else {
			io.list(l, w, resume)
		}
	}
	return w.inFlight == 0 && w.done()
}

// ProbeSize finds the size of a file whose writer vanished and could write up to limit (R1).
func (io IO) ProbeSize(l Layout, limit uint64, done func(size uint64)) {
	w, size := l.walk(l.Size, limit), l.Size
	var next func()
	stat := func(i uint64) {
		io.Store.Do(0, l.object(i), []wire.ObjOp{{Kind: wire.ObjStat}}, func(e uint32, res []wire.ObjResult) {
			if e == 0 && len(res) > 0 && res[0].Size > 0 {
				size = max(size, l.Data.FileEnd(i, res[0].Size))
			}
			w.inFlight--
			next()
		})
	}
	next = func() {
		if io.advance(l, &w, probeFlight, stat, next) {
			done(size)
		}
	}
	next()
}
