package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// Fragments. A directory that has grown beyond Config.DirSplit names is divided by hash (docs/internals/frags.md).
// A fragment is a directory of its own that no client sees: its inode is at home in the divided one, under a
// name that has a slash, which no client can say. So journal, flush, fetch, index and cache know nothing of
// fragments.
//
//	/big          header: all that the fragments hold, and what is still its own
//	  "/00000"    a fragment: the names whose cookie begins with 00000 (20 bits) up to the next fragment's
//	  "/20000"    …
//
// Clients know the directory alone: its number, its locks and caps, its counts and times. An entry that
// changes a fragment's header brings the directory's too, so these are exact at every moment.

// A waiter takes what is to run when something was read.
type waiter func(then func())

// dirFor is the dir that has a name of directory d, or would have it. What must be read first is begun by
// wait, which is nil when there is nothing. The name is in one place only: where it came from, while names
// are being moved and its turn has not come, else with its owner. With neither another rank has it (fragfar.go).
func (r *Rank) dirFor(d *cache.Dir, name string) (at *cache.Dir, wait waiter) {
	if !d.Complete() {
		return nil, r.completing(d)
	}
	if _, is := cache.FragNumber(name); is || d.Header.From == 0 && len(d.Frags()) == 0 {
		return d, nil
	}
	if wait := r.movesOn(d); wait != nil {
		return nil, wait
	}
	at, wait = r.fragDir(d, d.FragFor(cache.Cookie(name)))
	if wait != nil {
		return nil, wait
	}
	if m := r.fragMoveOf(d); m != nil {
		if dn := m.src.Lookup(name); dn != nil && !dn.IsNull() {
			return m.src, nil
		}
	}
	return at, nil
}

// fragDir is the dir of a fragment, its names read; with nil it is d. With neither another rank has the fragment.
func (r *Rank) fragDir(d *cache.Dir, frag *cache.Dentry) (*cache.Dir, waiter) {
	if frag == nil {
		return d, nil
	}
	if frag.IsForeignFrag() {
		return nil, nil
	}
	if frag.Inode() == nil {
		return nil, func(then func()) { r.cache.LoadInode(frag, then) }
	}
	if at := r.cache.DirOf(frag.Inode()); !at.Complete() {
		return nil, r.completing(at)
	}
	return frag.Inode().Dir(), nil
}

func (r *Rank) completing(d *cache.Dir) waiter {
	return func(then func()) {
		r.cache.Fetch(d)
		d.OnRead(then)
	}
}

// window is a piece of a listing: the names whose cookies are in [from, to). They are in several dirs when the
// fragments have few names, or while names are being moved.
type window struct {
	dirs     []*cache.Dir
	from, to uint64
	last     bool   // nothing is behind it
	passed   bool   // fragments without names were left behind …
	change   uint64 // … and this was the directory's counter then
	reached  uint64 // up to where fragments behind the first one with a name were read: once, they may push each other out
}

// isFar reports whether another rank has what comes next.
func (w *window) isFar() bool { return len(w.dirs) == 0 && !w.last }

// listFrom is the piece that begins at a cookie, of n names if there are as many. Fragments behind the first one with
// a name are read for it only while the cache has room: else each could push the other out. It ends before what
// another rank has; without dirs it begins there.
func (r *Rank) listFrom(d *cache.Dir, w *window, n int) waiter {
	w.dirs, w.to, w.last = w.dirs[:0], w.from, false
	if !d.Complete() {
		return r.completing(d)
	}
	if wait := r.movesOn(d); wait != nil {
		return wait
	}
	if m := r.fragMoveOf(d); m != nil {
		w.dirs = append(w.dirs, m.src)
	}
	w.last = w.from >= cache.FragCookie // who has listed the last fragment at another rank goes on here
	for found := 0; !w.last && found < n; found = len(w.names(r, n)) {
		at, wait := r.fragDir(d, d.FragFor(w.to))
		switch {
		case at == nil && wait == nil:
			if found == 0 {
				w.dirs = w.dirs[:0]
			}
			return nil
		case wait == nil:
		case found == 0:
			if w.from != w.to {
				if w.from = w.to; !w.passed { // not again through fragments without names
					w.passed, w.change = true, d.Header.Change
				}
			}
			return wait
		case r.cache.Used() < r.cache.Limit() && w.to > w.reached:
			w.reached = w.to
			return wait
		default:
			return nil
		}
		if !slices.Contains(w.dirs, at) {
			w.dirs = append(w.dirs, at)
		}
		if i := d.FragAfter(w.to); i < len(d.Frags()) {
			w.to = d.Frags()[i].Cookie() &^ cache.FragCookie
		} else {
			w.to, w.last = cache.FragCookie, true
		}
	}
	return nil
}

// names are the first n of a window in the order of their cookies. The list is the rank's, until the next call.
func (w *window) names(r *Rank, n int) []*cache.Dentry {
	list := r.listed[:0]
	for _, d := range w.dirs {
		begin := len(list)
		d.AscendFrom(w.from, func(dn *cache.Dentry) bool {
			if dn.Cookie() >= w.to || len(list)-begin == n {
				return false
			}
			list = append(list, dn)
			return true
		})
	}
	if len(w.dirs) > 1 {
		slices.SortFunc(list, func(a, b *cache.Dentry) int { return cmp.Compare(a.Cookie(), b.Cookie()) })
	}
	r.listed = list
	return list[:min(n, len(list))]
}
