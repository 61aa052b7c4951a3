package mds

import "github.com/capstan-fs/capstan/wire"

const (
	// shortWalk is the longest range whose objects are all visited without a listing.
	shortWalk = 32
	// blindWalk is how many objects are visited after a refused listing, before the next attempt.
	blindWalk = 1024
)

// objectWalk yields the indexes of a file's data objects that may exist in a range. It lists a long
// range at the OSDs, so the cost of a walk follows the file's data and not its length.
type objectWalk struct {
	next, end uint64   // not listed yet
	listed    []uint64 // listed and not yet taken
	listing   bool
}

// take returns the next index. If there is none and the walk is not done, it needs a listing.
func (w *objectWalk) take() (index uint64, ok bool) {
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

func (w *objectWalk) done() bool { return len(w.listed) == 0 && w.next >= w.end }

// listObjects fetches the next indexes of w and then calls resume.
func (r *Rank) listObjects(in *inode, w *objectWalk, resume func()) {
	w.listing = true
	first := wire.DataObject(in.rec.Pool, in.ino(), w.next)
	r.store.Do(0, first, wire.ListObjects(w.next, w.end, wire.MaxListed), func(e uint32, res []wire.ObjResult) {
		w.listing = false
		if l, err := wire.DecodeListing(res, w.next, w.end); e == 0 && err == nil {
			for _, o := range l.Objects {
				w.listed = append(w.listed, o.Index)
			}
			w.next = l.Next
		} else { // an OSD of an earlier release cannot list
			r.logf(LogDebug, "list from %v: errno %d, %v: visiting every object", first, e, err)
			for stop := min(w.end, w.next+blindWalk); w.next < stop; w.next++ {
				w.listed = append(w.listed, w.next)
			}
		}
		resume()
	})
}

// advanceWalk calls visit for the next objects of w while more allows it. If it stops to wait for a
// listing, it calls resume when that has arrived.
func (r *Rank) advanceWalk(in *inode, w *objectWalk, more func() bool, visit func(index uint64), resume func()) {
	for !w.done() && !w.listing && more() {
		if index, ok := w.take(); ok {
			visit(index)
		} else {
			r.listObjects(in, w, resume)
		}
	}
}
