package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// Names move between a directory and its fragments in the background, some hundred to an entry, while
// everything goes on. The directory's header says out of which of its dirs (From) from the entry on that makes
// the new fragments, or that decides to give one up, until the last name has gone. Nothing that a client sees
// changes: a dentry is taken over as it is, with its lock, its leases and who waits for it. So a crash between
// two entries leaves a directory whose names are in two places, which is what it was before; whoever holds the
// rank next goes on when the directory is used.

const (
	fragSplit  = 8         // pieces that one is divided into
	moveNames  = 256       // names that one entry moves …
	moveBytes  = 256 << 10 // … and about how many bytes of them: no step is long
	fragStrays = 64        // fragments of an emptied directory that one entry takes away
)

// fragMove is what is known of names on their way, as long as the directory is in use.
type fragMove struct {
	d, src *cache.Dir
	into   []*cache.Inode // pinned, and src.in and d.in with them
	pos    journal.Pos    // of the last entry
	at     uint64         // names before this cookie have gone, or stay
	ready  bool
	busy   bool // something is being read for it
	ended  bool
	// The index has where the names are. Other ranks find them by it, and the line of a fragment goes with the fragment.
	indexed bool
	wakes   []func()
}

// fragMoveOf is the move within directory d, or nil.
func (r *Rank) fragMoveOf(d *cache.Dir) *fragMove {
	if i := slices.IndexFunc(r.fragMoves, func(m *fragMove) bool { return m.d == d }); i >= 0 {
		return r.fragMoves[i]
	}
	return nil
}

// movesOn makes sure that names on their way in d can be found; nil: they can.
func (r *Rank) movesOn(d *cache.Dir) waiter {
	if d.Header.From == 0 || r.fragMoveOf(d) != nil && r.fragMoveOf(d).ready {
		return nil
	}
	return func(then func()) {
		if r.fragMoveOf(d) == nil {
			r.addMove(&fragMove{d: d})
		}
		r.fragMoveOf(d).wakes = append(r.fragMoveOf(d).wakes, then)
		r.readyMove(r.fragMoveOf(d))
	}
}

func (r *Rank) addMove(m *fragMove) {
	m.d.Inode().Pin()
	r.fragMoves = append(r.fragMoves, m)
}

// readyMove reads what a move is about: the dir that names go out of, and those that they go to.
func (r *Rank) readyMove(m *fragMove) {
	if m.busy || m.ready || m.ended {
		return
	}
	again := func() {
		m.busy = false
		r.readyMove(m)
	}
	if m.src == nil {
		var at *cache.Dentry
		if m.d.Header.From != m.d.Inode().Ino() {
			i := slices.IndexFunc(m.d.Frags(), func(f *cache.Dentry) bool { return f.Ino() == m.d.Header.From })
			must.Holdf(i >= 0, "%v: names are moved out of %v, which is none of its fragments", m.d.Inode(), m.d.Header.From)
			at = m.d.Frags()[i]
		}
		src, wait := r.fragDir(m.d, at)
		if wait != nil {
			m.busy = true
			wait(again)
			return
		}
		m.src = src
		src.Inode().Pin()
	}
	for _, f := range m.targets() {
		at, wait := r.fragDir(m.d, f)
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
	r.takeNulls(m)
	for _, fn := range m.wakes {
		fn()
	}
	m.wakes = nil
}

// targets are the owners of what is to be moved; nil is the directory itself.
func (m *fragMove) targets() (list []*cache.Dentry) {
	add := func(f *cache.Dentry) {
		if !slices.Contains(list, f) {
			list = append(list, f)
		}
	}
	m.src.Ascend(func(dn *cache.Dentry) bool {
		if dn.IsFrag() {
			return false
		}
		add(m.d.FragFor(dn.Cookie()))
		return true
	})
	if home := m.src.Inode().Primary(); m.d.Header.Whole && m.src != m.d {
		add(m.d.FragFor(home.Cookie() &^ cache.FragCookie))
	}
	return list
}

// dirOf is the dir that owns a name by its cookie.
func (m *fragMove) dirOf(hash uint64) *cache.Dir {
	if f := m.d.FragFor(hash); f != nil {
		if f.Inode() == nil {
			return nil
		}
		return f.Inode().Dir()
	}
	return m.d
}

// dropMove lets go of what is known of a move. Whether it is over the header says.
func (r *Rank) dropMove(m *fragMove) {
	if m.ended {
		return
	}
	m.ended = true
	m.d.SetSource(nil)
	r.cache.Unpin(m.d.Inode())
	if m.src != nil {
		r.cache.Unpin(m.src.Inode())
	}
	for _, in := range m.into {
		r.cache.Unpin(in)
	}
	r.fragMoves = slices.DeleteFunc(r.fragMoves, func(x *fragMove) bool { return x == m })
	for _, fn := range m.wakes {
		fn()
	}
}

// tendFrags moves names on, one entry at a time and not before the last one is durable, so that a busy journal
// goes first; and looks at directories whose size has changed. What clients send again to a new life may wait for such a move.
func (r *Rank) tendFrags() {
	if len(r.fragMoves)+len(r.heavy) == 0 || r.state != stateActive && r.state != stateClientReplay || !r.log.Writable() || r.log.Draining() {
		return
	}
	for _, m := range slices.Clone(r.fragMoves) {
		switch {
		case m.ended || m.busy:
		case r.exportOf(m.d.Inode()) != nil:
			r.dropMove(m) // whoever gets the directory goes on
		case !m.ready:
			r.readyMove(m)
		case m.pos > r.log.Durable() || r.full(): // the reserve of a full cluster is for what gives space back
		case r.cache.Used() > r.cache.Limit() && r.flushMoved(m):
		default:
			r.moveSome(m)
			r.settle() // who waited for the names on their way
			return     // one per step
		}
	}
	r.settle()
	if r.full() || r.state != stateActive {
		return
	}
	list := r.heavy
	r.heavy = nil
	for _, d := range list {
		if r.reshape(d) {
			r.heavy = append(r.heavy, d)
		}
	}
}

// flushMoved writes what was moved last, so that it may leave a cache that is full; false: the objects have it. More
// is not waited for: a directory whose names alone are larger than the cache needs to be divided most of all.
func (r *Rank) flushMoved(m *fragMove) (later bool) {
	for _, in := range append(slices.Clone(m.into), m.src.Inode()) {
		if d := in.Dir(); d.Dirty() && d.DirtySince() < m.pos {
			r.cache.Flush(d)
			later = true
		}
	}
	return later
}

// weigh notes that a dir may have too many names now, or a directory too many fragments.
func (r *Rank) weigh(d *cache.Dir) {
	if r.tooBig(d) || r.tooThin(d.Whole()) {
		if d = d.Whole(); !slices.Contains(r.heavy, d) {
			r.heavy = append(r.heavy, d)
		}
	}
}

func (r *Rank) tooBig(d *cache.Dir) bool {
	return d.Len()-len(d.Frags()) > r.cfg.DirSplit && !d.Inode().IsSystem()
}

// tooThin goes by the mean: names are spread evenly by their hash.
func (r *Rank) tooThin(d *cache.Dir) bool {
	if len(d.Frags()) > 0 && r.wantedWhole(d) {
		return true
	}
	return len(d.Frags()) > 0 && d.ForeignFrags() == 0 && !r.spreading(d) && d.Header.Entries < uint64(len(d.Frags())*r.cfg.DirMerge)
}

// reshape begins to divide or to join what needs it in directory d; true: it is to be looked at again.
func (r *Rank) reshape(d *cache.Dir) (later bool) {
	if d.Inode().Dropped() || d.Inode().IsStub() || d.Inode().Primary() == nil || d.Inode().Rec.Nlink == 0 || !d.Complete() || r.exportOf(d.Inode()) != nil {
		return false // who reads it next weighs it again
	}
	if d.FragOf() != nil {
		return false // it has become a fragment since (fragunite.go)
	}
	if d.Header.From != 0 {
		return false // the end of that looks again
	}
	if r.partsMove(d) {
		return true
	}
	if len(d.Frags()) > 0 && r.wantedWhole(d) {
		r.join(d)
		return false
	}
	if r.tooBig(d) && !r.wantedWhole(d) {
		return r.split(d, nil)
	}
	for _, f := range d.Frags() {
		if f.Inode() != nil && f.Inode().Dir() != nil && f.Inode().Dir().Complete() && r.tooBig(f.Inode().Dir()) {
			return r.split(d, f)
		}
	}
	if r.tooThin(d) {
		r.join(d)
	}
	return false
}

// split makes new fragments in the range of f, or of all with nil, and begins to move names to them.
func (r *Rank) split(d *cache.Dir, f *cache.Dentry) (later bool) {
	src, begin, end := d, uint64(0), partEnd(d.Inode())>>cache.FragShift
	if f != nil {
		src, begin = f.Inode().Dir(), f.FragNumber()
		if i := d.FragAfter(f.Cookie()); i < len(d.Frags()) {
			end = d.Frags()[i].FragNumber()
		}
	} else if len(d.Frags()) > 0 {
		must.Holdf(false, "%v: divided, and has names of its own", d.Inode())
	} else if t := r.partOf(d.Inode()); t != nil { // its names are in a range already
		begin, _ = cache.FragNumber(t.Name)
	}
	step := (end - begin) / fragSplit
	if step == 0 {
		return false // so many names and so few hashes: it stays as it is
	}
	if r.inos.Available() < 2*fragSplit {
		r.inos.Refill()
		return true
	}
	ent := r.newEntry()
	ent.sums = true
	m := &fragMove{d: d, src: src, ready: true}
	d.SetSource(src)
	src.Inode().Pin()
	r.addMove(m)
	for n := begin; n+step <= end; n += step {
		if f != nil && n == begin {
			continue
		}
		in := r.newFrag(d, n)
		in.Pin()
		m.into = append(m.into, in)
		ent.AddDentry(in.Primary())
		ent.AddHeader(in.Dir())
	}
	d.Header.Frags, d.Header.From, d.Header.Whole = uint32(len(d.Frags())), src.Inode().Ino(), src == d
	ent.AddHeader(d)
	m.pos = r.submit(ent)
	r.takeNulls(m)
	r.counts.Splits++
	return false
}

// newFrag makes an empty fragment that begins at n.
func (r *Rank) newFrag(d *cache.Dir, n uint64) *cache.Inode {
	v := &d.Inode().Rec
	in := r.cache.Add(record.Inode{Ino: r.inos.Take(), Mode: v.Mode, UID: v.UID, GID: v.GID, Nlink: 1, Atime: r.wall, Mtime: r.wall, Ctime: r.wall, Btime: r.wall, Change: 1})
	dn := r.cache.Dentry(d, cache.FragName(n))
	r.cache.Bind(dn, record.Primary, in)
	r.cache.CreateDir(in)
	in.Dir().Header.Of = d.Inode().Ino()
	return in
}

// join begins to empty the fragment that with the one before it has the smallest range; the last one's names go
// to the directory itself.
func (r *Rank) join(d *cache.Dir) {
	best, width := 0, uint64(cache.MaxFrags)+1
	for i := 1; i < len(d.Frags()); i++ {
		end := uint64(cache.MaxFrags)
		if i+1 < len(d.Frags()) {
			end = d.Frags()[i+1].FragNumber()
		}
		if w := end - d.Frags()[i-1].FragNumber(); w < width && (r.wantedWhole(d) || !r.crowded(d.Frags()[i-1], d.Frags()[i])) {
			best, width = i, w
		}
	}
	if best == 0 && len(d.Frags()) > 1 {
		return
	}
	d.Header.From, d.Header.Whole = d.Frags()[best].Ino(), true
	ent := r.newEntry()
	ent.sums = true
	ent.AddHeader(d)
	r.addMove(&fragMove{d: d, pos: r.submit(ent)})
	r.counts.Joins++
}

// crowded reports whether two fragments would have to be divided again soon.
func (r *Rank) crowded(a, b *cache.Dentry) bool {
	n := uint64(0)
	for _, f := range []*cache.Dentry{a, b} {
		if f.Inode() != nil && f.Inode().Dir() != nil && f.Inode().Dir().HasHeader() {
			n += f.Inode().Dir().Header.Entries
		}
	}
	return n > uint64(r.cfg.DirSplit/2)
}

// moveSome moves the next names, or ends the move.
func (r *Rank) moveSome(m *fragMove) {
	var list, bare []*cache.Dentry
	size := 0
	m.src.AscendFrom(m.at, func(dn *cache.Dentry) bool {
		if dn.IsFrag() || len(list) == moveNames || size > moveBytes {
			return false
		}
		if m.dirOf(dn.Cookie()) != m.src {
			list = append(list, dn)
			size += 300
			if dn.Inode() != nil {
				size += int(dn.Inode().ExtraBytes())
			} else if dn.Kind() == record.Primary {
				bare = append(bare, dn)
			}
		}
		return true
	})
	switch {
	case len(list) == 0 && m.at > 0:
		m.at = 0 // to be sure
		return
	case len(list) == 0 && m.d.Header.Whole && m.src != m.d && r.hadOthers() && !m.indexed:
		m.busy = true
		r.indexNames(m.into, func() { m.busy, m.indexed = false, true })
		return
	case len(list) == 0:
		r.endMove(m)
		return
	case len(bare) == len(list): // their records go into the journal
		m.busy = true
		r.cache.LoadInodes(bare, func() { m.busy = false })
		return
	}
	m.at = list[len(list)-1].Cookie() + 1
	if len(bare) > 0 {
		// First those that are here, the others in the next round: in a small cache the inodes of a whole
		// batch push each other out again.
		list = slices.DeleteFunc(list, func(dn *cache.Dentry) bool { return dn.Kind() == record.Primary && dn.Inode() == nil })
	}
	ent := r.newEntry()
	ent.sums = true
	for _, dn := range list {
		r.cache.Move(&ent.Change, dn, m.dirOf(dn.Cookie()))
	}
	m.pos = r.submit(ent)
	r.counts.MovedNames += uint64(len(list))
}

// takeNulls lets the owners have the absent names that clients trust, or requests wait for, where names move out
// of. The others there are left from before and mean nothing.
func (r *Rank) takeNulls(m *fragMove) {
	for _, dn := range r.cache.UsedNulls(m.src) {
		r.cache.MoveNull(dn, m.dirOf(cache.Cookie(dn.Name())))
	}
}

// settleNulls does the same for names that an entry has just taken away.
func (r *Rank) settleNulls(e *entry) {
	for _, dn := range e.Changed() {
		if dn.IsNull() && !dn.IsFrag() && !e.sums {
			if m := r.fragMoveOf(dn.Dir().Whole()); m != nil && m.ready && dn.Dir() == m.src {
				r.cache.MoveNull(dn, m.dirOf(cache.Cookie(dn.Name())))
			}
		}
	}
}

// endMove: the last name has gone.
func (r *Rank) endMove(m *fragMove) {
	d, src := m.d, m.src
	whole := d.Header.Whole && src != d
	r.takeNulls(m)
	d.Header.From, d.Header.Whole = 0, false
	r.dropMove(m)
	ent := r.newEntry()
	if whole {
		r.loseFrag(ent, src.Inode())
	} else {
		ent.sums = true
	}
	ent.AddHeader(d)
	r.submit(ent)
	if whole {
		r.noteStray(src.Inode())
	}
	r.weighAll(d)
}

// weighAll weighs a directory and its fragments.
func (r *Rank) weighAll(d *cache.Dir) {
	r.weigh(d)
	for _, f := range d.Frags() {
		if f.Inode() != nil && f.Inode().Dir() != nil {
			r.weigh(f.Inode().Dir())
		}
	}
}

// loseFrag makes an empty fragment a stray, which is purged like any other directory. Who knows its number from a time when
// another rank had it is told that it is no more (dirOfRequest).
func (r *Rank) loseFrag(ent *entry, in *cache.Inode) {
	d := in.Primary().Dir()
	r.loseName(ent, in.Primary(), in)
	d.Header.Frags = uint32(len(d.Frags()))
}

// dissolve makes an empty directory whole, so that it can be removed.
func (r *Rank) dissolve(q *request, in *cache.Inode) errno {
	d := in.Dir()
	r.stopSpread(in.Ino())
	if x := r.exportOf(in); x != nil { // frozen: it may be another rank's in a moment
		if e := r.inTransit(q, x); e != ok {
			return e
		}
	}
	var bare []*cache.Dentry
	for _, f := range d.Frags() {
		if f.IsForeignFrag() {
			if x := r.exports[in.Ino()]; x != nil && x.req != q.set.Owner.Req {
				return r.inTransit(q, x) // its parts go before it, and do not come back meanwhile
			}
			return r.wantBack(q, f) // its rank says whether it is empty
		}
		if f.Inode() != nil && f.Inode().Frozen {
			return r.inTransit(q, r.exports[f.Inode().Ino()])
		}
		if f.Inode() == nil {
			bare = append(bare, f)
		}
	}
	if len(bare) > 0 { // all at once: one by one, each could push another out of a full cache
		r.cache.LoadInodes(bare, r.waker(q))
		return r.parkFree(q, "inodes are being read")
	}
	var wakes []func()
	if m := r.fragMoveOf(d); m != nil {
		wakes, m.wakes = m.wakes, nil // who waits for it begins another one, unless there is nothing to move any more
		r.dropMove(m)
	}
	d.Header.From, d.Header.Whole = 0, false
	for len(d.Frags()) > 0 {
		ent := r.newEntry()
		var gone []*cache.Inode
		for _, f := range slices.Clone(d.Frags()[max(0, len(d.Frags())-fragStrays):]) { // the first one goes last: a crash leaves each name its fragment
			gone = append(gone, f.Inode())
			if at := f.Inode().Dir(); at != nil {
				for _, dn := range r.cache.UsedNulls(at) {
					r.cache.MoveNull(dn, d)
				}
			}
			r.loseFrag(ent, f.Inode())
		}
		ent.AddHeader(d)
		r.submit(ent)
		for _, in := range gone {
			r.noteStray(in)
		}
	}
	for _, fn := range wakes {
		fn()
	}
	return ok
}
