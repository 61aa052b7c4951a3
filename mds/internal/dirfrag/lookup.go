package dirfrag

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/waits"
)

// Wait starts a read that a result needs, and runs then when it is worth asking again.
type Wait func(then func())

// DirFor returns the one dirfrag of d that has or would have a name, and knows it; or a Wait. With
// neither, another rank has it.
func (f *Fragmenter) DirFor(d *cache.Dir, name string) (*cache.Dir, Wait) {
	at, wait := f.route(d, name)
	if at != nil && !at.Knows(name) {
		return nil, func(then func()) {
			f.cache.FetchNames(at, []string{name}, func() {
				f.Consider(at)
				then()
			})
		}
	}
	return at, wait
}

// route is DirFor without the read of the name. Without a header, d is taken to have no fragments:
// that read brings the header too.
func (f *Fragmenter) route(d *cache.Dir, name string) (*cache.Dir, Wait) {
	if !d.Fragmented() {
		return d, nil
	}
	if !d.Complete() {
		return nil, f.Fetch(d)
	}
	if _, is := cache.FragNumber(name); is {
		return d, nil
	}
	if wait := f.Resume(d); wait != nil {
		return nil, wait
	}
	if m := f.moveOf(d); m != nil && m.src.Has(name) {
		return m.src, nil
	}
	return f.openFrag(d, d.FragFor(cache.Cookie(name)))
}

// Load returns nil if DirFor needs no Wait for any of the names. Otherwise its Wait reads the missing
// ones, with one read for each dirfrag. What is cached stays so until the Wait has ended, or a full
// cache would prevent progress.
func (f *Fragmenter) Load(d *cache.Dir, names []string) Wait {
	var dirs []*cache.Dir
	var first Wait
	byDir, missing := map[*cache.Dir][]string{}, false
	for _, name := range names {
		at, wait := f.route(d, name)
		if first == nil {
			first = wait
		}
		if at == nil {
			continue
		}
		if byDir[at] = append(byDir[at], name); len(byDir[at]) == 1 {
			dirs = append(dirs, at)
		}
		missing = missing || !at.Knows(name)
	}
	if first == nil && !missing {
		return nil
	}
	return func(then func()) {
		var releases waits.List
		for _, at := range dirs {
			releases.Wait(f.cache.Keep(at, byDir[at]))
		}
		done := waits.Countdown(len(dirs)+1, func() {
			then()
			releases.Wake()
		})
		for _, at := range dirs {
			f.cache.FetchNames(at, byDir[at], done)
		}
		if first != nil {
			first(done)
		} else {
			done()
		}
	}
}

// openFrag returns a fragment of d, or d if frag is nil, like DirFor. It reads no entry.
func (f *Fragmenter) openFrag(d *cache.Dir, frag *cache.Dentry) (*cache.Dir, Wait) {
	switch {
	case frag == nil:
		return d, nil
	case frag.IsForeignFrag():
		return nil, nil
	case frag.Inode() == nil:
		return nil, func(then func()) { f.cache.LoadInode(frag, then) }
	}
	return f.cache.DirOf(frag.Inode()), nil
}

// FragDir is openFrag with all entries.
func (f *Fragmenter) FragDir(d *cache.Dir, frag *cache.Dentry) (*cache.Dir, Wait) {
	at, wait := f.openFrag(d, frag)
	if at != nil && !at.Complete() {
		return nil, f.Fetch(at)
	}
	return at, wait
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
				w.from = w.End
				if !w.passed {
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
