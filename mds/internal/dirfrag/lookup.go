package dirfrag

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
)

// Wait starts a read that a result needs, and runs then when it is worth asking again.
type Wait func(then func())

// DirFor returns the one dirfrag of d that has or would have a name, or a Wait. With neither,
// another rank has it.
func (f *Fragmenter) DirFor(d *cache.Dir, name string) (at *cache.Dir, wait Wait) {
	if !d.Complete() {
		return nil, f.Fetch(d)
	}
	if _, is := cache.FragNumber(name); is || d.Header.From == 0 && len(d.Frags()) == 0 {
		return d, nil
	}
	if wait = f.Resume(d); wait == nil {
		at, wait = f.FragDir(d, d.FragFor(cache.Cookie(name)))
	}
	if m := f.moveOf(d); wait == nil && m != nil && m.src.Has(name) {
		return m.src, nil
	}
	return at, wait
}

// FragDir returns the complete contents of a fragment, or d if frag is nil, in the same way.
func (f *Fragmenter) FragDir(d *cache.Dir, frag *cache.Dentry) (*cache.Dir, Wait) {
	if frag == nil {
		return d, nil
	}
	if frag.IsForeignFrag() {
		return nil, nil
	}
	if frag.Inode() == nil {
		return nil, func(then func()) { f.cache.LoadInode(frag, then) }
	}
	if at := f.cache.DirOf(frag.Inode()); !at.Complete() {
		return nil, f.Fetch(at)
	}
	return frag.Inode().Dir(), nil
}

// Fetch returns the Wait for all entries of d.
func (f *Fragmenter) Fetch(d *cache.Dir) Wait {
	return func(then func()) {
		f.cache.Fetch(d)
		d.OnRead(then)
	}
}

// Listing is one page of a readdir: the entries with cookies in [from, End). It survives waits.
type Listing struct {
	Dirs []*cache.Dir
	End  uint64 // the first cookie after the page
	Last bool   // no dirfrag follows

	from    uint64
	passed  bool   // it skipped empty fragments before a wait
	change  uint64 // the directory's change counter at that time
	reached uint64 // fragments up to here were read ahead; only once, as they may evict each other
}

// Foreign reports whether the page is empty and another rank has what follows.
func (w *Listing) Foreign() bool { return len(w.Dirs) == 0 && !w.Last }

// Restart resets the listing and returns true if a skipped fragment may have gained an entry.
func (w *Listing) Restart(d *cache.Dir) bool {
	if !w.passed || w.change == d.Header.Change {
		return false
	}
	w.from, w.passed = 0, false
	return true
}

// List prepares a page of up to n entries from a cookie on. It ends before another rank's fragment.
// Once it has an entry, it reads further fragments only while the cache has room.
func (f *Fragmenter) List(d *cache.Dir, w *Listing, from uint64, n int) Wait {
	w.from = max(from, w.from)
	w.Dirs, w.End, w.Last = w.Dirs[:0], w.from, false
	if !d.Complete() {
		return f.Fetch(d)
	}
	if wait := f.Resume(d); wait != nil {
		return wait
	}
	if m := f.moveOf(d); m != nil {
		w.Dirs = append(w.Dirs, m.src)
	}
	w.Last = w.from >= cache.FragCookie // the client has listed the last fragment at another rank
	for found := 0; !w.Last && found < n; found = len(f.Entries(w, n)) {
		at, wait := f.FragDir(d, d.FragFor(w.End))
		switch {
		case at == nil && wait == nil:
			if found == 0 {
				w.Dirs = w.Dirs[:0]
			}
			return nil
		case wait == nil:
		case found == 0:
			if w.from != w.End {
				if w.from = w.End; !w.passed {
					w.passed, w.change = true, d.Header.Change
				}
			}
			return wait
		case f.cache.Used() < f.cache.Limit() && w.End > w.reached:
			w.reached = w.End
			return wait
		default:
			return nil
		}
		if !slices.Contains(w.Dirs, at) {
			w.Dirs = append(w.Dirs, at)
		}
		if i := d.FragAfter(w.End); i < len(d.Frags()) {
			w.End = d.Frags()[i].Cookie() &^ cache.FragCookie
		} else {
			w.End, w.Last = cache.FragCookie, true
		}
	}
	return nil
}

// Entries returns the first n entries of a page, by cookie. The next call overwrites the list.
func (f *Fragmenter) Entries(w *Listing, n int) []*cache.Dentry {
	list := f.listed[:0]
	for _, d := range w.Dirs {
		begin := len(list)
		d.AscendFrom(w.from, func(dn *cache.Dentry) bool {
			if dn.Cookie() >= w.End || len(list)-begin == n {
				return false
			}
			list = append(list, dn)
			return true
		})
	}
	if len(w.Dirs) > 1 {
		slices.SortFunc(list, func(a, b *cache.Dentry) int { return cmp.Compare(a.Cookie(), b.Cookie()) })
	}
	f.listed = list
	return list[:min(n, len(list))]
}
