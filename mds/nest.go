package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Recursive statistics: how many bytes, files and directories lie below a directory, and when
// something there changed last.
//
//	header of a dir = sum over its names of what each is counted for
//	a name counts     a file: its size · a directory: its inode's Nest, and itself
//	                  a remote name: its charge, or nothing
//
// That sum is always exact, since name and header change in one entry of one object: no crash
// and no order of flushes can break it. What lags is the copy above: Nest in a directory's
// inode, which is part of its parent's names, says what the parent counts, and the directory's
// own header what it should. A directory in which the two differ owes; who owes is settled
// within Config.NestLagNs, in batches from the leaves up, so that a create pays for no ancestor and a
// busy directory costs each of them one record per batch. (CephFS: rstat and accounted_rstat.)
//
// An inode with several names lives in links/ and is charged to its first back-pointer: that
// remote dentry carries the charge, and Nest of the inode says what it carries. Taking that
// name away leaves the inode without a charge, and so owing (5.1).
//
// Who owed when the rank died is found again: the journal has the header that changed, or the
// head of its first segment lists the inode.
//
// Who reads sums has all that owe settled first, on all ranks (gather.go).

// nestState is who owes.
type nestState struct {
	owing []*inode    // in order of their coming
	due   timer.Timer // when they are settled; 0: nobody owes
	seek  []wire.Ino  // who may owe since before this life, or is being read in order to know …
	order []uint64    // … numbered as they came; seekNo is the last one's
	found int         // of seek, how many are being read
	held  []wire.Ino  // files that will be counted when their name is not frozen any more
	told  []wire.Ino  // directories of which the rank that has their name was told, and has not answered
	pos   journal.Pos
	by    [][]*inode // scratch: one batch by depth

	settled uint64 // of owing, in this life
	seekNo  uint64
	gathers []*gathering // reads that wait for what is on its way, or for us (gather.go) …
	next    *gathering   // … and the one that begins when there are fewer
}

// counted is what the header of dn's directory counts for it.
func (dn *dentry) counted() record.Rstat {
	switch {
	case dn.far():
		n := dn.farNest()
		if !dn.isFrag() {
			n.RSubdirs++
		}
		return n
	case dn.kind == record.Remote:
		if c := dn.charge(); c != nil {
			return record.Rstat{RBytes: c.Bytes, RFiles: 1}
		}
		return record.Rstat{}
	case dn.in.isDir():
		n := dn.in.rec.Rstat()
		n.RSubdirs++
		return n
	}
	return record.Rstat{RBytes: dn.in.rec.Size, RFiles: 1}
}

// count adjusts a directory's totals: after dn was bound (+1), before it is unbound (-1).
func (r *Rank) count(dn *dentry, by int) {
	d := dn.dir
	if dn.isFrag() {
		return // its names are the directory's own
	}
	for at := d; at != nil; at = at.of {
		at.hdr.Entries += uint64(by)
		if dn.typ == record.ModeDir && !d.in.isSystem() {
			at.hdr.Subdirs += uint64(by)
		}
	}
	if d.in.isSystem() {
		return // nobody asks for sums there
	}
	if by > 0 {
		d.gains(dn.counted())
	} else {
		d.loses(dn.counted())
	}
	r.owes(d.whole().in)
	r.weigh(d)
}

// gains takes what a name is counted for into the sums of the directory, and of its fragment.
func (d *dir) gains(n record.Rstat) {
	for ; d != nil; d = d.of {
		d.hdr.Add(n)
	}
}

// loses is the reverse of gains.
func (d *dir) loses(n record.Rstat) {
	for ; d != nil; d = d.of {
		d.hdr.Sub(n)
	}
}

// resized takes a file's change of size, from old, into the sums; the entry that follows has
// the file's home. One with several names owes (noteChange).
func (r *Rank) resized(in *inode, old uint64) {
	if d := in.home.dir; !d.in.isSystem() && old != in.rec.Size {
		d.gains(record.Rstat{RBytes: in.rec.Size - old})
		r.owes(d.whole().in)
	}
}

// noteChange takes the time of an inode's change, about to be journaled with its home dn, into
// the sums; so every kind of update does without knowing it.
func (r *Rank) noteChange(dn *dentry) {
	in, d := dn.in, dn.dir
	if d.in.isSystem() {
		if !in.isDir() && in.rec.Nlink != 0 && in.rec.Rstat() != chargeOf(in) {
			r.owes(in)
		}
		return
	}
	if !dn.isFrag() && d.hdr.RCtime.Before(in.rec.Ctime) {
		d.gains(record.Rstat{RCtime: in.rec.Ctime})
		r.owes(d.whole().in)
	}
}

// chargeOf is what a file with several names is to be counted for.
func chargeOf(in *inode) record.Rstat {
	return record.Rstat{RBytes: in.rec.Size, RFiles: 1, RCtime: in.rec.Ctime}
}

// charge makes dn, for which nothing is counted now, the name that in is counted at.
func (r *Rank) charge(dn *dentry, in *inode) {
	want := chargeOf(in)
	dn.more = &dentryMore{charged: true, charge: record.Charge{Bytes: want.RBytes}}
	dn.dir.gains(want)
	in.rec.SetRstat(want)
	r.owes(dn.up())
}

// loseCharge is to be called when dn, a name of in, is about to go for good: a charge on it
// is on no name then.
func (r *Rank) loseCharge(in *inode, dn *dentry) {
	if dn.charge() != nil {
		in.rec.DropRstat()
		r.owes(in)
	}
}

// owes notes that the directory above may count in for something else than it is.
func (r *Rank) owes(in *inode) {
	if in.owes || in.rec.Ino == wire.RootIno {
		return
	}
	in.owes = true
	n := &r.nest
	n.owing = append(n.owing, in)
	if n.due.At() == 0 {
		r.timers.Set(&n.due, r.now+r.cfg.NestLagNs)
	}
}

// owesIfDifferent looks at a directory whose header and home are known.
func (r *Rank) owesIfDifferent(in *inode) {
	d := in.dir
	if d != nil && d.loaded && d.of == nil && !in.stub && in.rec.Nlink != 0 && !in.isSystem() && d.hdr.Rstat != in.rec.Rstat() {
		r.owes(in)
	}
}

const (
	nestBatch = 512 // who owes that one step settles
	nestEntry = 96  // … of which one entry tells
)

// settleNests brings the sums of a batch up to the root, when it is time.
func (r *Rank) settleNests() {
	n := &r.nest
	if !n.due.Due(r.now) || r.state != stateActive || !r.log.Writable() {
		return
	}
	r.settleBatch()
}

// settleAll does not wait: the rank is about to stop.
func (r *Rank) settleAll() {
	for len(r.nest.owing) > 0 {
		r.settleBatch()
	}
}

// settleBatch goes from the leaves up: each directory is looked at once, after all below it.
func (r *Rank) settleBatch() {
	n := &r.nest
	all := len(n.owing)
	k := min(all, nestBatch)
	b := &settling{r: r}
	for _, in := range n.owing[:k] {
		b.add(in)
	}
	b.addCounting(all)
	for depth := len(n.by) - 1; depth >= 0; depth-- {
		for i := 0; i < len(n.by[depth]); i++ {
			b.dir(n.by[depth][i], depth)
		}
		clear(n.by[depth])
		n.by[depth] = n.by[depth][:0]
	}
	b.submit()
	rest := copy(n.owing, n.owing[k:])
	clear(n.owing[rest:])
	n.owing = n.owing[:rest]
	n.settled += uint64(k)
	if rest == 0 {
		r.timers.Stop(&n.due) // the first that comes sets it; with a rest the next step goes on
	} else {
		r.timers.Set(&n.due, n.due.At())
	}
}

// settling is one batch.
type settling struct {
	r   *Rank
	ent *entry
}

// add takes one that owes: a directory is filed by its depth, a file is settled at once, since
// it can make a directory owe and not the other way round.
func (b *settling) add(in *inode) {
	r := b.r
	in.owes = false
	switch {
	case in.dead || in.purging || in.rec.Nlink == 0:
		return
	case !in.isDir():
		b.file(in)
		return
	}
	depth := 0
	for at := in; at.home != nil; at = at.parent() {
		if at.stub {
			break
		}
		depth++
	}
	in.owes = true
	for len(r.nest.by) <= depth {
		r.nest.by = append(r.nest.by, nil)
	}
	r.nest.by[depth] = append(r.nest.by[depth], in)
}

// addCounting adds the directories in which files are counted since the list was so long.
func (b *settling) addCounting(from int) {
	n := &b.r.nest
	late := n.owing[from:]
	n.owing = n.owing[:from]
	for _, in := range late {
		if in.isDir() {
			b.add(in)
		} else {
			n.owing = append(n.owing, in)
		}
	}
	clear(n.owing[len(n.owing) : from+len(late)])
}

// dir tells the directory above what in holds.
func (b *settling) dir(in *inode, depth int) {
	r, d := b.r, in.dir
	in.owes = false
	if in.stub || in.home == nil || d == nil || !d.loaded {
		r.seekNest(in.ino()) // its home was not read yet in this life
		return
	}
	if d.of != nil {
		return // it was a part of another rank's directory, which has come here: that one owes
	}
	was := in.rec.Rstat()
	if was == d.hdr.Rstat {
		return
	}
	up := in.home.dir
	if up.in.ino().IsLinksDir() {
		r.tellSums(in) // its name is another rank's, which counts it
		return
	}
	e := b.entry()
	in.rec.SetRstat(d.hdr.Rstat)
	up.loses(was)
	up.gains(d.hdr.Rstat)
	e.dentry(in.home)
	if above := up.whole().in; !above.owes && above.ino() != wire.RootIno {
		above.owes = true
		r.nest.by[depth-1] = append(r.nest.by[depth-1], above)
	}
}

// file charges a file with several names to the first of them.
func (b *settling) file(in *inode) {
	r := b.r
	want := chargeOf(in)
	if !in.home.dir.in.ino().IsLinksDir() || len(in.rec.Backs) == 0 || in.rec.Rstat() == want {
		return
	}
	back := in.rec.Backs[0]
	var dn *dentry
	known := false
	at := r.inodes[back.Dir]
	if part := r.partWith(&back); part != nil {
		at = part
	}
	if at != nil && at.dir != nil && at.dir.loaded {
		dn, known = at.cachedName(back.Name)
	}
	if dn == nil || dn.kind != record.Remote || dn.ino != in.ino() {
		if known {
			r.uncounted(in)
			return
		}
		r.seekNest(in.ino())
		return
	}
	if x := r.exportOf(dn.dir.in); x != nil { // what is frozen must not change: the other rank has its sums already
		ino := in.ino()
		r.nest.held = append(r.nest.held, ino)
		x.waiters = append(x.waiters, func() {
			r.nest.held = slices.DeleteFunc(r.nest.held, func(i wire.Ino) bool { return i == ino })
			r.seekNest(ino)
		})
		return
	}
	e := b.entry()
	dn.dir.loses(dn.counted())
	r.charge(dn, in)
	e.dentry(dn)
	e.dentry(in.home)
}

// uncounted gives up on a file whose first name is nowhere: damage, which fsck finds.
func (r *Rank) uncounted(in *inode) {
	r.logf(LogError, "%v lists a first name %v/%q that does not lead to it: it is counted nowhere", in, in.rec.Backs[0].Dir, in.rec.Backs[0].Name)
}

// entry is the one under way; a long batch takes several.
func (b *settling) entry() *entry {
	if b.ent != nil && len(b.ent.dns) >= nestEntry {
		b.submit()
	}
	if b.ent == nil {
		b.ent = b.r.newEntry()
		b.ent.sums = true
	}
	return b.ent
}

func (b *settling) submit() {
	if b.ent == nil {
		return
	}
	b.r.nest.pos = b.r.submit(b.ent)
	b.ent = nil
}

// ---- those of before -------------------------------------------------------------------

const nestSeeks = 8 // inodes being read at a time in order to know whether they owe

// recallOwing finds who may owe after a replay: whom the head of the first segment lists (they
// are in seek already) and whom the journal speaks of, but for those that are seen to be settled.
func (r *Rank) recallOwing() {
	listed := map[wire.Ino]bool{}
	all := r.sortedInos()
	for _, ino := range r.nest.seek {
		listed[ino] = true
		if r.inodes[ino] == nil {
			all = append(all, ino)
		}
	}
	slices.Sort(all)
	r.nest.seek, r.nest.order = nil, nil
	for _, ino := range all {
		if r.mayOwe(ino, listed[ino]) {
			r.nest.seeks(ino)
		}
	}
}

func (n *nestState) seeks(ino wire.Ino) {
	n.seekNo++
	n.seek, n.order = append(n.seek, ino), append(n.order, n.seekNo)
}

// mayOwe judges by what the journal showed.
func (r *Rank) mayOwe(ino wire.Ino, listed bool) bool {
	in := r.inodes[ino]
	switch {
	case ino < wire.FirstFreeIno:
		return false
	case in == nil:
		return listed
	case in.rec.Nlink == 0:
		return false
	case !in.isDir():
		return in.home.dir.in.ino().IsLinksDir() && in.rec.Rstat() != chargeOf(in)
	case in.dir == nil || !in.dir.loaded:
		return listed
	case in.dir.of != nil:
		return false
	}
	return in.stub || in.dir.hdr.Rstat != in.rec.Rstat()
}

// seekNest reads what is missing to settle an inode, in the background.
func (r *Rank) seekNest(ino wire.Ino) {
	r.nest.seeks(ino)
	r.seekMore()
}

func (r *Rank) seekMore() {
	n := &r.nest
	for r.state == stateActive && n.found < len(n.seek) && n.found < nestSeeks {
		ino := n.seek[n.found]
		n.found++
		r.openByIno(ino, func(in *inode) {
			if in == nil || in.rec.Nlink == 0 {
				r.sought(ino, nil)
				return
			}
			r.readNest(in)
		})
	}
}

// readNest reads the header of a directory, or the directory that has the first name of a file.
func (r *Rank) readNest(in *inode) {
	in.pins++
	done := func() {
		r.unpinInode(in)
		r.sought(in.ino(), in)
	}
	if in.isDir() {
		d := r.dirOf(in)
		if d.loaded {
			done()
			return
		}
		d.waiters = append(d.waiters, done)
		r.fetchHeader(d)
		return
	}
	if len(in.rec.Backs) == 0 {
		done()
		return
	}
	first := in.rec.Backs[0]
	r.inParts(first.Dir, first.Name, func(d *dir) {
		if d != nil {
			done()
			return
		}
		r.readFirst(in, done)
	})
}

// readFirst reads the directory that has the first name of a file, or tells its rank what to count there.
func (r *Rank) readFirst(in *inode, done func()) {
	if len(in.rec.Backs) == 0 {
		done()
		return
	}
	first := in.rec.Backs[0]
	r.locate(first.Dir, 0, func(at place) {
		up := at.in
		if at.m != nil { // whose the name is will be decided; until then the inode is being looked for
			at.m.waiters = append(at.m.waiters, done)
			return
		}
		if up == nil || !up.isDir() || len(in.rec.Backs) == 0 {
			r.unpinInode(in)
			r.sought(in.ino(), nil)
			switch {
			case len(in.rec.Backs) == 0 || in.rec.Nlink == 0:
			case up == nil && at.rank != wire.NoRank:
				r.tellCharge(in, at.rank, 0)
			default:
				r.uncounted(in)
			}
			return
		}
		r.whenNamed(up, first.Name, func(d *dir) {
			if len(in.rec.Backs) == 0 || in.rec.Backs[0] != first {
				r.readFirst(in, done) // renamed while its directory was read
				return
			}
			if f := d.whole().ownerAway(first.Name); f != nil && r.moves[f.ino] != nil {
				m := r.moves[f.ino]
				if m.State == record.Importing || r.apart(m) {
					m.waiters = append(m.waiters, done)
					return
				}
				r.unpinInode(in)
				r.sought(in.ino(), nil)
				r.tellCharge(in, m.Rank, 0)
				return
			}
			done()
		})
	})
}

// sought ends the search for one; in is nil when it is no more.
func (r *Rank) sought(ino wire.Ino, in *inode) {
	n := &r.nest
	for i, x := range n.seek[:n.found] {
		if x == ino {
			n.seek, n.order = slices.Delete(n.seek, i, i+1), slices.Delete(n.order, i, i+1)
			n.found--
			break
		}
	}
	if in != nil && !in.dead {
		if in.isDir() {
			r.owesIfDifferent(in)
		} else {
			r.owes(in)
			r.timers.Set(&n.due, r.now) // before the directory with its name can leave the cache
		}
	}
	r.seekMore()
}

// lists reports whether in is known to owe, perhaps.
func (n *nestState) lists(in *inode) bool {
	ino := in.rec.Ino
	return in.owes || slices.Contains(n.seek, ino) || slices.Contains(n.held, ino) || slices.Contains(n.told, ino)
}
