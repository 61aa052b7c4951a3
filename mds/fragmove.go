package mds

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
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
	d, src *dir
	into   []*inode    // pinned, and src.in and d.in with them
	pos    journal.Pos // of the last entry
	at     uint64      // names before this cookie have gone, or stay
	ready  bool
	busy   bool // something is being read for it
	ended  bool
	// The index has where the names are. Other ranks find them by it, and the line of a fragment goes with the fragment.
	indexed bool
	wakes   []func()
}

// movesOn makes sure that names on their way in d can be found; nil: they can.
func (r *Rank) movesOn(d *dir) waiter {
	if d.hdr.From == 0 || d.move != nil && d.move.ready {
		return nil
	}
	return func(then func()) {
		if d.move == nil {
			r.addMove(&fragMove{d: d})
		}
		d.move.wakes = append(d.move.wakes, then)
		r.readyMove(d.move)
	}
}

func (r *Rank) addMove(m *fragMove) {
	m.d.move = m
	m.d.in.pins++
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
		var at *dentry
		if m.d.hdr.From != m.d.in.ino() {
			i := slices.IndexFunc(m.d.frags, func(f *dentry) bool { return f.ino == m.d.hdr.From })
			must.Holdf(i >= 0, "%v: names are moved out of %v, which is none of its fragments", m.d.in, m.d.hdr.From)
			at = m.d.frags[i]
		}
		src, wait := r.fragDir(m.d, at)
		if wait != nil {
			m.busy = true
			wait(again)
			return
		}
		m.src = src
		src.in.pins++
	}
	for _, f := range m.targets() {
		at, wait := r.fragDir(m.d, f)
		if wait != nil {
			m.busy = true
			wait(again)
			return
		}
		if !slices.Contains(m.into, at.in) {
			at.in.pins++
			m.into = append(m.into, at.in)
		}
	}
	m.ready = true
	r.takeNulls(m)
	for _, fn := range m.wakes {
		fn()
	}
	m.wakes = nil
}

// targets are the owners of what is to be moved; nil is the directory itself.
func (m *fragMove) targets() (list []*dentry) {
	add := func(f *dentry) {
		if !slices.Contains(list, f) {
			list = append(list, f)
		}
	}
	m.src.order.Ascend(func(dn *dentry) bool {
		if dn.isFrag() {
			return false
		}
		add(m.d.owner(dn.hash))
		return true
	})
	if home := m.src.in.home; m.d.hdr.Whole && m.src != m.d {
		add(m.d.owner(home.hash &^ fragCookie))
	}
	return list
}

// dirOf is the dir that owns a name by its cookie.
func (m *fragMove) dirOf(hash uint64) *dir {
	if f := m.d.owner(hash); f != nil {
		if f.in == nil {
			return nil
		}
		return f.in.dir
	}
	return m.d
}

// dropMove lets go of what is known of a move. Whether it is over the header says.
func (r *Rank) dropMove(m *fragMove) {
	if m.ended {
		return
	}
	m.ended = true
	m.d.move = nil
	r.unpinInode(m.d.in)
	if m.src != nil {
		r.unpinInode(m.src.in)
	}
	for _, in := range m.into {
		r.unpinInode(in)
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
		case r.exportOf(m.d.in) != nil:
			r.dropMove(m) // whoever gets the directory goes on
		case !m.ready:
			r.readyMove(m)
		case m.pos > r.log.Durable() || r.full(): // the reserve of a full cluster is for what gives space back
		case r.mem.used > r.cfg.CacheBytes && r.flushMoved(m):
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
	for _, in := range append(slices.Clone(m.into), m.src.in) {
		if d := in.dir; d.isDirty && d.since < m.pos {
			r.flush(d)
			later = true
		}
	}
	return later
}

// weigh notes that a dir may have too many names now, or a directory too many fragments.
func (r *Rank) weigh(d *dir) {
	if d.tooBig() || d.whole().tooThin() {
		if d = d.whole(); !slices.Contains(r.heavy, d) {
			r.heavy = append(r.heavy, d)
		}
	}
}

func (d *dir) tooBig() bool {
	return d.order.Len()-len(d.frags) > d.in.rank.cfg.DirSplit && !d.in.isSystem()
}

// tooThin goes by the mean: names are spread evenly by their hash.
func (d *dir) tooThin() bool {
	if len(d.frags) > 0 && d.wantedWhole() {
		return true
	}
	return len(d.frags) > 0 && d.away == 0 && !d.in.rank.spreading(d) && d.hdr.Entries < uint64(len(d.frags)*d.in.rank.cfg.DirMerge)
}

// reshape begins to divide or to join what needs it in directory d; true: it is to be looked at again.
func (r *Rank) reshape(d *dir) (later bool) {
	if d.in.dead || d.in.stub || d.in.home == nil || d.in.rec.Nlink == 0 || !d.complete || r.exportOf(d.in) != nil {
		return false // who reads it next weighs it again
	}
	if d.of != nil {
		return false // it has become a fragment since (fragunite.go)
	}
	if d.hdr.From != 0 {
		return false // the end of that looks again
	}
	if r.partsMove(d) {
		return true
	}
	if len(d.frags) > 0 && d.wantedWhole() {
		r.join(d)
		return false
	}
	if d.tooBig() && !d.wantedWhole() {
		return r.split(d, nil)
	}
	for _, f := range d.frags {
		if f.in != nil && f.in.dir != nil && f.in.dir.complete && f.in.dir.tooBig() {
			return r.split(d, f)
		}
	}
	if d.tooThin() {
		r.join(d)
	}
	return false
}

// split makes new fragments in the range of f, or of all with nil, and begins to move names to them.
func (r *Rank) split(d *dir, f *dentry) (later bool) {
	src, begin, end := d, uint64(0), d.in.partEnd()>>fragShift
	if f != nil {
		src, begin = f.in.dir, f.number()
		if i := d.fragAfter(f.hash); i < len(d.frags) {
			end = d.frags[i].number()
		}
	} else if len(d.frags) > 0 {
		must.Holdf(false, "%v: divided, and has names of its own", d.in)
	} else if t := r.partOf(d.in); t != nil { // its names are in a range already
		begin, _ = fragNumber(t.Name)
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
	src.in.pins++
	r.addMove(m)
	for n := begin; n+step <= end; n += step {
		if f != nil && n == begin {
			continue
		}
		in := r.newFrag(d, n)
		in.pins++
		m.into = append(m.into, in)
		ent.dentry(in.home)
		ent.header(in.dir)
	}
	d.hdr.Frags, d.hdr.From, d.hdr.Whole = uint32(len(d.frags)), src.in.ino(), src == d
	ent.header(d)
	m.pos = r.submit(ent)
	r.takeNulls(m)
	r.counts.Splits++
	return false
}

// newFrag makes an empty fragment that begins at n.
func (r *Rank) newFrag(d *dir, n uint64) *inode {
	v := &d.in.rec
	in := r.newInode(record.Inode{Ino: r.inos.Take(), Mode: v.Mode, UID: v.UID, GID: v.GID, Nlink: 1, Atime: r.wall, Mtime: r.wall, Ctime: r.wall, Btime: r.wall, Change: 1})
	dn := r.dentry(d, fragName(n))
	r.bind(dn, record.Primary, in)
	r.bornEmpty(in)
	in.dir.hdr.Of = d.in.ino()
	return in
}

// join begins to empty the fragment that with the one before it has the smallest range; the last one's names go
// to the directory itself.
func (r *Rank) join(d *dir) {
	best, width := 0, uint64(maxFrags)+1
	for i := 1; i < len(d.frags); i++ {
		end := uint64(maxFrags)
		if i+1 < len(d.frags) {
			end = d.frags[i+1].number()
		}
		if w := end - d.frags[i-1].number(); w < width && (d.wantedWhole() || !crowded(d.frags[i-1], d.frags[i])) {
			best, width = i, w
		}
	}
	if best == 0 && len(d.frags) > 1 {
		return
	}
	d.hdr.From, d.hdr.Whole = d.frags[best].ino, true
	ent := r.newEntry()
	ent.sums = true
	ent.header(d)
	r.addMove(&fragMove{d: d, pos: r.submit(ent)})
	r.counts.Joins++
}

// crowded reports whether two fragments would have to be divided again soon.
func crowded(a, b *dentry) bool {
	n := uint64(0)
	for _, f := range []*dentry{a, b} {
		if f.in != nil && f.in.dir != nil && f.in.dir.loaded {
			n += f.in.dir.hdr.Entries
		}
	}
	return n > uint64(a.dir.in.rank.cfg.DirSplit/2)
}

// moveSome moves the next names, or ends the move.
func (r *Rank) moveSome(m *fragMove) {
	var list, bare []*dentry
	size := 0
	r.seek.hash = m.at
	m.src.order.AscendGreaterOrEqual(r.seek, func(dn *dentry) bool {
		if dn.isFrag() || len(list) == moveNames || size > moveBytes {
			return false
		}
		if m.dirOf(dn.hash) != m.src {
			list = append(list, dn)
			size += 300
			if dn.in != nil {
				size += int(dn.in.extra)
			} else if dn.kind == record.Primary {
				bare = append(bare, dn)
			}
		}
		return true
	})
	switch {
	case len(list) == 0 && m.at > 0:
		m.at = 0 // to be sure
		return
	case len(list) == 0 && m.d.hdr.Whole && m.src != m.d && r.hadOthers() && !m.indexed:
		m.busy = true
		r.indexNames(m.into, func() { m.busy, m.indexed = false, true })
		return
	case len(list) == 0:
		r.endMove(m)
		return
	case len(bare) == len(list): // their records go into the journal
		m.busy = true
		r.loadBare(bare, func() { m.busy = false })
		return
	}
	m.at = list[len(list)-1].hash + 1
	if len(bare) > 0 {
		// First those that are here, the others in the next round: in a small cache the inodes of a whole
		// batch push each other out again.
		list = slices.DeleteFunc(list, func(dn *dentry) bool { return dn.kind == record.Primary && dn.in == nil })
	}
	ent := r.newEntry()
	ent.sums = true
	for _, dn := range list {
		r.moveTo(ent, dn, m.dirOf(dn.hash))
	}
	m.pos = r.submit(ent)
	r.counts.MovedNames += uint64(len(list))
}

// moveTo lets another dir of the same directory have dn, which leads somewhere.
func (r *Rank) moveTo(ent *entry, dn *dentry, to *dir) {
	from, n := dn.dir, dn.counted()
	from.remove(dn)
	r.takeOver(dn, to)
	to.insert(dn)
	for _, x := range [...]struct {
		d  *dir
		by uint64
	}{{from, ^uint64(0)}, {to, 1}} {
		if x.d.of == nil {
			continue // the directory counts it in any case
		}
		x.d.hdr.Entries += x.by
		if dn.typ == record.ModeDir {
			x.d.hdr.Subdirs += x.by
		}
		if x.by == 1 {
			x.d.hdr.Add(n)
			x.d.hdr.RCtime = wire.MaxTime(x.d.hdr.RCtime, from.hdr.RCtime)
		} else {
			x.d.hdr.Sub(n)
		}
	}
	if dn.kind == record.Primary {
		to.resident++
		if from.resident--; from.resident == 0 {
			r.used(from.in)
		}
	}
	dn.indexed = false
	ent.dns = append(ent.dns, from.names[dn.name], dn) // neither is in it: no search
	ent.header(from)
	ent.header(to)
}

// takeOver files dn under another dir. What stays is a null dentry that nobody but the next flush knows of;
// one like that may be there already, from an earlier move the other way.
func (r *Rank) takeOver(dn *dentry, to *dir) {
	from := dn.dir
	delete(from.names, dn.name)
	old := to.names[dn.name]
	if old != nil {
		must.Holdf(old.isNull() && old.pins == 0 && len(old.leases) == 0, "%v is in use in two places", dn)
		r.dropDentry(old)
		if old.dirty {
			to.dirty = slices.DeleteFunc(to.dirty, func(x *dentry) bool { return x == old })
		}
	}
	if !dn.isNull() || dn.dirty {
		left := r.dentry(from, dn.name)
		left.version, left.hash = dn.version, dn.hash
		r.markDirty(left)
	}
	dn.dir, dn.dirty, dn.version = to, false, 0 // flush takes it out of from's list
	to.names[dn.name] = dn
	if old != nil && old.dirty { // the object there may still have the name
		dn.version = old.version
		r.markDirty(dn)
	}
}

// takeNulls lets the owners have the absent names that clients trust, or requests wait for, where names move out
// of. The others there are left from before and mean nothing.
func (r *Rank) takeNulls(m *fragMove) {
	for _, dn := range r.usedNulls(m.src) {
		r.takeNull(dn, m.dirOf(hashName(dn.name)))
	}
}

// usedNulls are the absent names that something depends on, in an order that no map decides.
func (r *Rank) usedNulls(d *dir) (list []*dentry) {
	for _, dn := range d.names {
		if dn.isNull() && (dn.pins > 0 || len(dn.leases) > 0 || !dn.locks[0].Idle() || dn.stamp.Pos() > r.log.Durable()) {
			list = append(list, dn)
		}
	}
	slices.SortFunc(list, func(a, b *dentry) int { return strings.Compare(a.name, b.name) })
	return list
}

func (r *Rank) takeNull(dn *dentry, to *dir) {
	if to != nil && to != dn.dir && !dn.isFrag() {
		r.takeOver(dn, to)
		r.noteIdle(dn)
	}
}

// settleNulls does the same for names that an entry has just taken away.
func (r *Rank) settleNulls(e *entry) {
	for _, dn := range e.dns {
		if dn.isNull() && !dn.isFrag() && !e.sums {
			if m := dn.dir.whole().move; m != nil && m.ready && dn.dir == m.src {
				r.takeNull(dn, m.dirOf(hashName(dn.name)))
			}
		}
	}
}

// endMove: the last name has gone.
func (r *Rank) endMove(m *fragMove) {
	d, src := m.d, m.src
	whole := d.hdr.Whole && src != d
	r.takeNulls(m)
	d.hdr.From, d.hdr.Whole = 0, false
	r.dropMove(m)
	ent := r.newEntry()
	if whole {
		r.loseFrag(ent, src.in)
	} else {
		ent.sums = true
	}
	ent.header(d)
	r.submit(ent)
	if whole {
		r.noteStray(src.in)
	}
	r.weighAll(d)
}

// weighAll weighs a directory and its fragments.
func (r *Rank) weighAll(d *dir) {
	r.weigh(d)
	for _, f := range d.frags {
		if f.in != nil && f.in.dir != nil {
			r.weigh(f.in.dir)
		}
	}
}

// loseFrag makes an empty fragment a stray, which is purged like any other directory. Who knows its number from a time when
// another rank had it is told that it is no more (dirOfRequest).
func (r *Rank) loseFrag(ent *entry, in *inode) {
	d := in.home.dir
	r.loseName(ent, in.home, in)
	d.hdr.Frags = uint32(len(d.frags))
}

// dissolve makes an empty directory whole, so that it can be removed.
func (r *Rank) dissolve(q *request, in *inode) errno {
	d := in.dir
	r.stopSpread(in.ino())
	if x := r.exportOf(in); x != nil { // frozen: it may be another rank's in a moment
		if e := r.inTransit(q, x); e != ok {
			return e
		}
	}
	var bare []*dentry
	for _, f := range d.frags {
		if f.away() {
			if x := r.exports[in.ino()]; x != nil && x.req != q.set.Owner.Req {
				return r.inTransit(q, x) // its parts go before it, and do not come back meanwhile
			}
			return r.wantBack(q, f) // its rank says whether it is empty
		}
		if f.in != nil && f.in.moving {
			return r.inTransit(q, r.exports[f.in.ino()])
		}
		if f.in == nil {
			bare = append(bare, f)
		}
	}
	if len(bare) > 0 { // all at once: one by one, each could push another out of a full cache
		r.loadBare(bare, r.waker(q))
		return r.parkFree(q, "inodes are being read")
	}
	var wakes []func()
	if m := d.move; m != nil {
		wakes, m.wakes = m.wakes, nil // who waits for it begins another one, unless there is nothing to move any more
		r.dropMove(m)
	}
	d.hdr.From, d.hdr.Whole = 0, false
	for len(d.frags) > 0 {
		ent := r.newEntry()
		var gone []*inode
		for _, f := range slices.Clone(d.frags[max(0, len(d.frags)-fragStrays):]) { // the first one goes last: a crash leaves each name its fragment
			gone = append(gone, f.in)
			if at := f.in.dir; at != nil {
				for _, dn := range r.usedNulls(at) {
					r.takeNull(dn, d)
				}
			}
			r.loseFrag(ent, f.in)
		}
		ent.header(d)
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
