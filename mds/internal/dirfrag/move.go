package dirfrag

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/waits"
)

// Limits of one batch, which keep a step short.
const (
	BatchEntries = 256
	batchBytes   = 256 << 10
)

// move is a split or merge in progress. It pins d, src and into.
type move struct {
	d, src  *cache.Dir
	into    []*cache.Inode
	pos     journal.Pos // of its last entry
	at      uint64      // entries before this cookie have moved, or stay
	ready   bool        // src and into are complete
	busy    bool        // it waits for I/O
	ended   bool
	indexed bool // the index has the new places; other ranks need that before src is removed
	waiters waits.List
}

func (f *Fragmenter) moveOf(d *cache.Dir) *move {
	if i := slices.IndexFunc(f.moves, func(m *move) bool { return m.d == d }); i >= 0 {
		return f.moves[i]
	}
	return nil
}

// AfterMove runs fn when the move in d stops. Resume must have returned nil.
func (f *Fragmenter) AfterMove(d *cache.Dir, fn func()) {
	m := f.moveOf(d)
	m.waiters.Wait(fn)
}

// Resume returns nil unless the header of d names a move whose dirfrags must be read first.
func (f *Fragmenter) Resume(d *cache.Dir) Wait {
	if d.Header.From == 0 || f.moveOf(d) != nil && f.moveOf(d).ready {
		return nil
	}
	return func(then func()) {
		if f.moveOf(d) == nil {
			f.addMove(&move{d: d})
		}
		f.AfterMove(d, then)
		f.readyMove(f.moveOf(d))
	}
}

func (f *Fragmenter) addMove(m *move) {
	m.d.Inode().Pin()
	f.moves = append(f.moves, m)
}

// readyMove reads the source and the targets of m.
func (f *Fragmenter) readyMove(m *move) {
	if m.busy || m.ready || m.ended {
		return
	}
	again := func() {
		m.busy = false
		f.readyMove(m)
	}
	if m.src == nil {
		var at *cache.Dentry
		if m.d.Header.From != m.d.Inode().Ino() {
			i := slices.IndexFunc(m.d.Frags(), func(frag *cache.Dentry) bool { return frag.Ino() == m.d.Header.From })
			must.Holdf(i >= 0, "%v: names are moved out of %v, which is none of its fragments", m.d.Inode(), m.d.Header.From)
			at = m.d.Frags()[i]
		}
		src, wait := f.FragDir(m.d, at)
		if wait != nil {
			m.busy = true
			wait(again)
			return
		}
		m.src = src
		src.Inode().Pin()
	}
	for _, frag := range m.targets() {
		at, wait := f.FragDir(m.d, frag)
		if wait != nil {
			m.busy = true
			wait(again)
			return
		}
		if !slices.Contains(m.into, at.Inode()) {
			at.Inode().Pin()
			m.into = append(m.into, at.Inode())
		}
	}
	m.ready = true
	m.d.SetSource(m.src)
	f.takeNulls(m)
	m.waiters.Wake()
}

// targets lists the fragments that receive entries; nil is the directory itself.
func (m *move) targets() (list []*cache.Dentry) {
	for dn := range m.src.Ascend {
		if frag := m.d.FragFor(dn.Cookie()); !dn.IsFrag() && !slices.Contains(list, frag) {
			list = append(list, frag)
		}
	}
	if m.d.Header.Whole && m.src != m.d {
		list = append(list, m.d.FragFor(m.src.Inode().Primary().Cookie()&^cache.FragCookie))
	}
	return list
}

// dirOf returns the dirfrag for a cookie, or nil if it is not cached.
func (m *move) dirOf(cookie uint64) *cache.Dir {
	if frag := m.d.FragFor(cookie); frag != nil {
		return frag.Contents()
	}
	return m.d
}

// dropMove forgets m. The header says whether it is finished.
func (f *Fragmenter) dropMove(m *move) {
	if m.ended {
		return
	}
	m.ended = true
	m.d.SetSource(nil)
	f.cache.Unpin(m.d.Inode())
	if m.src != nil {
		f.cache.Unpin(m.src.Inode())
	}
	for _, in := range m.into {
		f.cache.Unpin(in)
	}
	f.moves = slices.DeleteFunc(f.moves, func(x *move) bool { return x == m })
	m.waiters.Wake()
}

// MoveBatch works on one batch and reports whether it did. A move waits until its last batch is
// durable, which lets a busy journal go first, and while the OSDs are full.
func (f *Fragmenter) MoveBatch(durable journal.Pos, full bool) bool {
	for _, m := range slices.Clone(f.moves) {
		switch {
		case m.ended || m.busy:
		case f.host.Frozen(m.d):
			f.dropMove(m) // the importer resumes it
		case !m.ready:
			f.readyMove(m)
		case m.pos > durable || full:
		case f.cache.Used() > f.cache.Limit() && f.flushMoved(m):
		default:
			f.moveSome(m)
			return true
		}
	}
	return false
}

// flushMoved writes the last batch so that it can leave a full cache. A move waits for no more
// than that: a directory whose names alone exceed the cache needs its split most.
func (f *Fragmenter) flushMoved(m *move) (later bool) {
	for _, in := range append(slices.Clone(m.into), m.src.Inode()) {
		if d := in.Dir(); d.Dirty() && d.DirtySince() < m.pos {
			f.cache.Flush(d)
			later = true
		}
	}
	return later
}

// moveSome moves a batch or ends the move. The journal needs the records of bare dentries. These
// wait for a later pass, or in a small cache the inodes of one batch would evict each other.
func (f *Fragmenter) moveSome(m *move) {
	var list, bare []*cache.Dentry
	size := 0
	m.src.AscendFrom(m.at, func(dn *cache.Dentry) bool {
		if dn.IsFrag() || len(list) == BatchEntries || size > batchBytes {
			return false
		}
		if m.dirOf(dn.Cookie()) != m.src {
			list = append(list, dn)
			size += 300
			switch {
			case dn.Kind() != record.Primary: // its record has no inode
			case dn.Inode() != nil:
				size += int(dn.Inode().ExtraBytes())
			default:
				bare = append(bare, dn)
			}
		}
		return true
	})
	switch {
	case len(list) == 0 && m.at > 0:
		m.at = 0
		return
	case len(list) == 0 && m.d.Header.Whole && m.src != m.d && f.env.HadOthers() && !m.indexed:
		m.busy = true
		f.indexNames(m.into, func() { m.busy, m.indexed = false, true })
		return
	case len(list) == 0:
		f.endMove(m)
		return
	case len(bare) == len(list):
		m.busy = true
		f.cache.LoadInodes(bare, func() { m.busy = false })
		return
	}
	m.at = list[len(list)-1].Cookie() + 1
	list = slices.DeleteFunc(list, func(dn *cache.Dentry) bool { return dn.Kind() == record.Primary && dn.Inode() == nil })
	ch := f.host.BeginUnstamped()
	for _, dn := range list {
		f.cache.Move(&ch.Change, dn, m.dirOf(dn.Cookie()))
	}
	m.pos = f.host.Submit(ch)
	f.env.Counts.MovedNames += uint64(len(list))
}

// indexNames runs fn once the index has the current entries of the dirfrags.
func (f *Fragmenter) indexNames(in []*cache.Inode, fn func()) {
	var dirty []*cache.Dentry
	for _, at := range in {
		dirty = append(dirty, at.Dir().DirtyDentries()...)
	}
	done := waits.Countdown(len(dirty), fn)
	for _, dn := range dirty {
		if dn.Kind() == record.Primary && !dn.Indexed() {
			f.cache.WhenIndexed(dn, done)
		} else {
			done()
		}
	}
}

// takeNulls moves the null dentries that clients or requests depend on.
func (f *Fragmenter) takeNulls(m *move) {
	for _, dn := range f.cache.UsedNulls(m.src) {
		f.cache.MoveNull(dn, m.dirOf(cache.Cookie(dn.Name())))
	}
}

// Updated moves the dentries that an update has just made null.
func (f *Fragmenter) Updated(ch *cache.Change) {
	for _, m := range f.moves {
		for _, dn := range ch.Changed() {
			if m.ready && dn.IsNull() && dn.Dir() == m.src {
				f.cache.MoveNull(dn, m.dirOf(cache.Cookie(dn.Name())))
			}
		}
	}
}

func (f *Fragmenter) endMove(m *move) {
	d, src := m.d, m.src
	whole := d.Header.Whole && src != d
	f.takeNulls(m)
	d.Header.From, d.Header.Whole = 0, false
	f.dropMove(m)
	if whole {
		f.host.RemoveFrags(d, src.Inode())
	} else {
		ch := f.host.BeginUnstamped()
		ch.AddHeader(d)
		f.host.Submit(ch)
	}
	f.ConsiderAll(d)
}
