package mds

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strconv"

	"github.com/capstan-fs/capstan/internal/must"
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

const (
	fragCookie uint64 = 1 << 62 // cookies of fragments lie above those of names
	fragShift         = 42      // a fragment begins where the lower bits are 0; collisions of cookies stay in them
	maxFrags          = 1 << 20
)

// fragName is where the fragment that begins at n is at home.
func fragName(n uint64) string { return fmt.Sprintf("/%05x", n) }

// fragNumber undoes it.
func fragNumber(name string) (uint64, bool) {
	if name == "" || name[0] != '/' {
		return 0, false
	}
	n, err := strconv.ParseUint(name[1:], 16, 64)
	return n, err == nil && n < maxFrags
}

// number is what a fragment begins at.
func (d *dentry) number() uint64 { return (d.hash &^ fragCookie) >> fragShift }

// whole is the directory that d is, or is a fragment of.
func (d *dir) whole() *dir {
	if d.of != nil {
		return d.of
	}
	return d
}

// partOf makes d a fragment of a directory, or with nil none.
func (d *dir) partOf(of *dir) {
	if d.of != nil {
		d.of.held--
	}
	if d.of = of; of != nil {
		of.held++
	}
}

// insert gives a name its place in listings, a fragment its own.
func (d *dir) insert(dn *dentry) {
	if _, taken := d.order.ReplaceOrInsert(dn); taken {
		must.Holdf(false, "%v: cookie %#x taken", dn, dn.hash)
	}
	if dn.isFrag() {
		dn.countAway(+1)
		i := d.fragAfter(dn.hash)
		d.frags = append(d.frags, nil)
		copy(d.frags[i+1:], d.frags[i:])
		d.frags[i] = dn
	}
}

func (d *dir) remove(dn *dentry) {
	if _, there := d.order.Delete(dn); !there {
		must.Holdf(false, "%v: not in order", dn)
	}
	if dn.isFrag() {
		dn.countAway(-1)
		i := d.fragAfter(dn.hash)
		d.frags = append(d.frags[:i-1], d.frags[i:]...)
	}
}

// fragAfter is the first fragment that begins behind a cookie.
func (d *dir) fragAfter(hash uint64) int {
	return sort.Search(len(d.frags), func(i int) bool { return d.frags[i].hash > hash|fragCookie })
}

// owner is the fragment that a name with this cookie belongs to; nil: the directory itself, which is not
// divided, or about to be whole again. One that is being emptied owns nothing.
func (d *dir) owner(hash uint64) *dentry {
	for i := d.fragAfter(hash) - 1; i >= 0; i-- {
		if !d.hdr.Whole || d.frags[i].ino != d.hdr.From {
			return d.frags[i]
		}
	}
	return nil
}

// A waiter takes what is to run when something was read.
type waiter func(then func())

// dirFor is the dir that has a name of directory d, or would have it. What must be read first is begun by
// wait, which is nil when there is nothing. The name is in one place only: where it came from, while names
// are being moved and its turn has not come, else with its owner. With neither another rank has it (fragfar.go).
func (r *Rank) dirFor(d *dir, name string) (at *dir, wait waiter) {
	if !d.complete {
		return nil, r.completing(d)
	}
	if _, is := fragNumber(name); is || d.hdr.From == 0 && len(d.frags) == 0 {
		return d, nil
	}
	if wait := r.movesOn(d); wait != nil {
		return nil, wait
	}
	at, wait = r.fragDir(d, d.owner(hashName(name)))
	if wait != nil {
		return nil, wait
	}
	if m := d.move; m != nil {
		if dn := m.src.names[name]; dn != nil && !dn.isNull() {
			return m.src, nil
		}
	}
	return at, nil
}

// fragDir is the dir of a fragment, its names read; with nil it is d. With neither another rank has the fragment.
func (r *Rank) fragDir(d *dir, frag *dentry) (*dir, waiter) {
	if frag == nil {
		return d, nil
	}
	if frag.away() {
		return nil, nil
	}
	if frag.in == nil {
		return nil, func(then func()) { r.loadInode(frag, then) }
	}
	if at := r.dirOf(frag.in); !at.complete {
		return nil, r.completing(at)
	}
	return frag.in.dir, nil
}

func (r *Rank) completing(d *dir) waiter {
	return func(then func()) {
		r.fetch(d)
		d.waiters = append(d.waiters, then)
	}
}

// cachedDir is dirFor without reading anything; nil: it is not known.
func (d *dir) cachedDir(name string) *dir {
	if !d.complete || d.hdr.From != 0 && (d.move == nil || !d.move.ready) {
		return nil
	}
	at := d
	if f := d.owner(hashName(name)); f != nil {
		if f.in == nil || f.in.dir == nil {
			return nil
		}
		at = f.in.dir
	}
	if m := d.move; m != nil {
		if dn := m.src.names[name]; dn != nil && !dn.isNull() {
			return m.src
		}
	}
	return at
}

// window is a piece of a listing: the names whose cookies are in [from, to). They are in several dirs when the
// fragments have few names, or while names are being moved.
type window struct {
	dirs     []*dir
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
func (r *Rank) listFrom(d *dir, w *window, n int) waiter {
	w.dirs, w.to, w.last = w.dirs[:0], w.from, false
	if !d.complete {
		return r.completing(d)
	}
	if wait := r.movesOn(d); wait != nil {
		return wait
	}
	if m := d.move; m != nil {
		w.dirs = append(w.dirs, m.src)
	}
	w.last = w.from >= fragCookie // who has listed the last fragment at another rank goes on here
	for found := 0; !w.last && found < n; found = len(w.names(r, n)) {
		at, wait := r.fragDir(d, d.owner(w.to))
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
					w.passed, w.change = true, d.hdr.Change
				}
			}
			return wait
		case r.mem.used < r.cfg.CacheBytes && w.to > w.reached:
			w.reached = w.to
			return wait
		default:
			return nil
		}
		if !slices.Contains(w.dirs, at) {
			w.dirs = append(w.dirs, at)
		}
		if i := d.fragAfter(w.to); i < len(d.frags) {
			w.to = d.frags[i].hash &^ fragCookie
		} else {
			w.to, w.last = fragCookie, true
		}
	}
	return nil
}

// names are the first n of a window in the order of their cookies. The list is the rank's, until the next call.
func (w *window) names(r *Rank, n int) []*dentry {
	list := r.listed[:0]
	for _, d := range w.dirs {
		begin := len(list)
		r.seek.hash = w.from
		d.order.AscendGreaterOrEqual(r.seek, func(dn *dentry) bool {
			if dn.hash >= w.to || len(list)-begin == n {
				return false
			}
			list = append(list, dn)
			return true
		})
	}
	if len(w.dirs) > 1 {
		slices.SortFunc(list, func(a, b *dentry) int { return cmp.Compare(a.hash, b.hash) })
	}
	r.listed = list
	return list[:min(n, len(list))]
}
