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
		return nil, f.completing(d)
	}
	if _, is := cache.FragNumber(name); is || d.Header.From == 0 && len(d.Frags()) == 0 {
		return d, nil
	}
	if wait := f.Resume(d); wait != nil {
		return nil, wait
	}
	at, wait = f.FragDir(d, d.FragFor(cache.Cookie(name)))
	if wait != nil {
		return nil, wait
	}
	if m := f.moveOf(d); m != nil {
		if dn := m.src.Lookup(name); dn != nil && !dn.IsNull() {
			return m.src, nil
		}
	}
	return at, nil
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
		return nil, f.completing(at)
	}
	return frag.Inode().Dir(), nil
}

func (f *Fragmenter) completing(d *cache.Dir) Wait {
	return func(then func()) {
		f.cache.Fetch(d)
		d.OnRead(then)
	}
}

// Listing is one page of a readdir: the entries with cookies in [from, to). It survives waits.
type Listing struct {
	dirs     []*cache.Dir
	from, to uint64
	last     bool
	passed   bool   // it skipped empty fragments before a wait
	change   uint64 // the directory's change counter at that time
	reached  uint64 // fragments up to here were read ahead; only once, as they may evict each other
}

// Dirs lists the dirfrags of the page.
func (w *Listing) Dirs() []*cache.Dir { return w.dirs }

// End returns the first cookie after the page.
func (w *Listing) End() uint64 { return w.to }

// Last reports whether no dirfrag follows.
func (w *Listing) Last() bool { return w.last }

// Foreign reports whether the page is empty and another rank has what follows.
func (w *Listing) Foreign() bool { return len(w.dirs) == 0 && !w.last }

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
	w.dirs, w.to, w.last = w.dirs[:0], w.from, false
	if !d.Complete() {
		return f.completing(d)
	}
	if wait := f.Resume(d); wait != nil {
		return wait
	}
	if m := f.moveOf(d); m != nil {
		w.dirs = append(w.dirs, m.src)
	}
	w.last = w.from >= cache.FragCookie // the client has listed the last fragment at another rank
	for found := 0; !w.last && found < n; found = len(f.Entries(w, n)) {
		at, wait := f.FragDir(d, d.FragFor(w.to))
		switch {
		case at == nil && wait == nil:
			if found == 0 {
				w.dirs = w.dirs[:0]
			}
			return nil
		case wait == nil:
		case found == 0:
			if w.from != w.to {
				if w.from = w.to; !w.passed {
					w.passed, w.change = true, d.Header.Change
				}
			}
			return wait
		case f.cache.Used() < f.cache.Limit() && w.to > w.reached:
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

// Entries returns the first n entries of a page, by cookie. The next call overwrites the list.
func (f *Fragmenter) Entries(w *Listing, n int) []*cache.Dentry {
	list := f.listed[:0]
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
	f.listed = list
	return list[:min(n, len(list))]
}
