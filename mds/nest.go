package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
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
	owing []*cache.Inode // in order of their coming
	due   timer.Timer    // when they are settled; 0: nobody owes
	seek  []wire.Ino     // who may owe since before this life, or is being read in order to know …
	order []uint64       // … numbered as they came; seekNo is the last one's
	found int            // of seek, how many are being read
	held  []wire.Ino     // files that will be counted when their name is not frozen any more
	told  []wire.Ino     // directories of which the rank that has their name was told, and has not answered
	pos   journal.Pos
	by    [][]*cache.Inode // scratch: one batch by depth

	settled uint64 // of owing, in this life
	seekNo  uint64
	gathers []*gathering // reads that wait for what is on its way, or for us (gather.go) …
	next    *gathering   // … and the one that begins when there are fewer
}

// count adjusts a directory's totals: after dn was bound (+1), before it is unbound (-1).
func (r *Rank) count(dn *cache.Dentry, by int) {
	d := dn.Dir()
	if dn.IsFrag() {
		return // its names are the directory's own
	}
	for at := d; at != nil; at = at.FragOf() {
		at.Header.Entries += uint64(by)
		if dn.Type() == record.ModeDir && !d.Inode().IsSystem() {
			at.Header.Subdirs += uint64(by)
		}
	}
	if d.Inode().IsSystem() {
		return // nobody asks for sums there
	}
	if by > 0 {
		d.AddRstat(dn.Counted())
	} else {
		d.SubRstat(dn.Counted())
	}
	r.owes(d.Whole().Inode())
	r.frags.Consider(d)
}

// resized takes a file's change of size, from old, into the sums; the entry that follows has
// the file's home. One with several names owes (noteChange).
func (r *Rank) resized(in *cache.Inode, old uint64) {
	if d := in.Primary().Dir(); !d.Inode().IsSystem() && old != in.Rec.Size {
		d.AddRstat(record.Rstat{RBytes: in.Rec.Size - old})
		r.owes(d.Whole().Inode())
	}
}

// noteChange takes the time of an inode's change, about to be journaled with its home dn, into
// the sums; so every kind of update does without knowing it.
func (r *Rank) noteChange(dn *cache.Dentry) {
	in, d := dn.Inode(), dn.Dir()
	if d.Inode().IsSystem() {
		if !in.IsDir() && in.Rec.Nlink != 0 && in.Rec.Rstat() != chargeOf(in) {
			r.owes(in)
		}
		return
	}
	if !dn.IsFrag() && d.Header.RCtime.Before(in.Rec.Ctime) {
		d.AddRstat(record.Rstat{RCtime: in.Rec.Ctime})
		r.owes(d.Whole().Inode())
	}
}

// chargeOf is what a file with several names is to be counted for.
func chargeOf(in *cache.Inode) record.Rstat {
	return record.Rstat{RBytes: in.Rec.Size, RFiles: 1, RCtime: in.Rec.Ctime}
}

// charge makes dn, for which nothing is counted now, the name that in is counted at.
func (r *Rank) charge(dn *cache.Dentry, in *cache.Inode) {
	want := chargeOf(in)
	dn.SetCharge(want.RBytes)
	dn.Dir().AddRstat(want)
	in.Rec.SetRstat(want)
	r.owes(dn.Parent())
}

// loseCharge is to be called when dn, a name of in, is about to go for good: a charge on it
// is on no name then.
func (r *Rank) loseCharge(in *cache.Inode, dn *cache.Dentry) {
	if dn.Charge() != nil {
		in.Rec.DropRstat()
		r.owes(in)
	}
}

// owes notes that the directory above may count in for something else than it is.
func (r *Rank) owes(in *cache.Inode) {
	if in.RstatDirty || in.Rec.Ino == wire.RootIno {
		return
	}
	in.RstatDirty = true
	n := &r.nest
	n.owing = append(n.owing, in)
	if n.due.At() == 0 {
		r.env.Timers.Set(&n.due, r.env.Now+r.cfg.NestLagNs)
	}
}

// owesIfDifferent looks at a directory whose header and home are known.
func (r *Rank) owesIfDifferent(in *cache.Inode) {
	d := in.Dir()
	if d != nil && d.HasHeader() && d.FragOf() == nil && !in.IsStub() && in.Rec.Nlink != 0 && !in.IsSystem() && d.Header.Rstat != in.Rec.Rstat() {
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
	if !n.due.Due(r.env.Now) || r.env.State != stateActive || !r.log.Writable() {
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
		r.env.Timers.Stop(&n.due) // the first that comes sets it; with a rest the next step goes on
	} else {
		r.env.Timers.Set(&n.due, n.due.At())
	}
}

// settling is one batch.
type settling struct {
	r   *Rank
	ent *entry
}

// add takes one that owes: a directory is filed by its depth, a file is settled at once, since
// it can make a directory owe and not the other way round.
func (b *settling) add(in *cache.Inode) {
	r := b.r
	in.RstatDirty = false
	switch {
	case in.Dropped() || in.Purging || in.Rec.Nlink == 0:
		return
	case !in.IsDir():
		b.file(in)
		return
	}
	depth := 0
	for at := in; at.Primary() != nil; at = at.Parent() {
		if at.IsStub() {
			break
		}
		depth++
	}
	in.RstatDirty = true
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
		if in.IsDir() {
			b.add(in)
		} else {
			n.owing = append(n.owing, in)
		}
	}
	clear(n.owing[len(n.owing) : from+len(late)])
}

// dir tells the directory above what in holds.
func (b *settling) dir(in *cache.Inode, depth int) {
	r, d := b.r, in.Dir()
	in.RstatDirty = false
	if in.IsStub() || in.Primary() == nil || d == nil || !d.HasHeader() {
		r.seekNest(in.Ino()) // its home was not read yet in this life
		return
	}
	if d.FragOf() != nil {
		return // it was a part of another rank's directory, which has come here: that one owes
	}
	was := in.Rec.Rstat()
	if was == d.Header.Rstat {
		return
	}
	up := in.Primary().Dir()
	if up.Inode().Ino().IsLinksDir() {
		r.tellSums(in) // its name is another rank's, which counts it
		return
	}
	e := b.entry()
	in.Rec.SetRstat(d.Header.Rstat)
	up.SubRstat(was)
	up.AddRstat(d.Header.Rstat)
	e.AddDentry(in.Primary())
	if above := up.Whole().Inode(); !above.RstatDirty && above.Ino() != wire.RootIno {
		above.RstatDirty = true
		r.nest.by[depth-1] = append(r.nest.by[depth-1], above)
	}
}

// file charges a file with several names to the first of them.
func (b *settling) file(in *cache.Inode) {
	r := b.r
	want := chargeOf(in)
	if !in.Primary().Dir().Inode().Ino().IsLinksDir() || len(in.Rec.Backs) == 0 || in.Rec.Rstat() == want {
		return
	}
	back := in.Rec.Backs[0]
	var dn *cache.Dentry
	known := false
	at := r.cache.Inode(back.Dir)
	if part := r.locator.FragWith(&back); part != nil {
		at = part
	}
	if at != nil && at.Dir() != nil && at.Dir().HasHeader() {
		dn, known = at.CachedName(back.Name)
	}
	if dn == nil || dn.Kind() != record.Remote || dn.Ino() != in.Ino() {
		if known {
			r.uncounted(in)
			return
		}
		r.seekNest(in.Ino())
		return
	}
	if x := r.subtrees.FrozenBy(dn.Dir().Inode()); x != nil { // what is frozen must not change: the other rank has its sums already
		ino := in.Ino()
		r.nest.held = append(r.nest.held, ino)
		x.Wait(func() {
			r.nest.held = slices.DeleteFunc(r.nest.held, func(i wire.Ino) bool { return i == ino })
			r.seekNest(ino)
		})
		return
	}
	e := b.entry()
	dn.Dir().SubRstat(dn.Counted())
	r.charge(dn, in)
	e.AddDentry(dn)
	e.AddDentry(in.Primary())
}

// uncounted gives up on a file whose first name is nowhere: damage, which fsck finds.
func (r *Rank) uncounted(in *cache.Inode) {
	r.logf(LogError, "%v lists a first name %v/%q that does not lead to it: it is counted nowhere", in, in.Rec.Backs[0].Dir, in.Rec.Backs[0].Name)
}

// entry is the one under way; a long batch takes several.
func (b *settling) entry() *entry {
	if b.ent != nil && len(b.ent.Changed()) >= nestEntry {
		b.submit()
	}
	if b.ent == nil {
		b.ent = b.r.updates.BeginUnstamped()
	}
	return b.ent
}

func (b *settling) submit() {
	if b.ent == nil {
		return
	}
	b.r.nest.pos = b.r.updates.Submit(b.ent)
	b.ent = nil
}

// ---- those of before -------------------------------------------------------------------

const nestSeeks = 8 // inodes being read at a time in order to know whether they owe

// recallOwing finds who may owe after a replay: whom the head of the first segment lists (they
// are in seek already) and whom the journal speaks of, but for those that are seen to be settled.
func (r *Rank) recallOwing() {
	listed := map[wire.Ino]bool{}
	all := r.cache.SortedInos()
	for _, ino := range r.nest.seek {
		listed[ino] = true
		if r.cache.Inode(ino) == nil {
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
	in := r.cache.Inode(ino)
	switch {
	case ino < wire.FirstFreeIno:
		return false
	case in == nil:
		return listed
	case in.Rec.Nlink == 0:
		return false
	case !in.IsDir():
		return in.Primary().Dir().Inode().Ino().IsLinksDir() && in.Rec.Rstat() != chargeOf(in)
	case in.Dir() == nil || !in.Dir().HasHeader():
		return listed
	case in.Dir().FragOf() != nil:
		return false
	}
	return in.IsStub() || in.Dir().Header.Rstat != in.Rec.Rstat()
}

// seekNest reads what is missing to settle an inode, in the background.
func (r *Rank) seekNest(ino wire.Ino) {
	r.nest.seeks(ino)
	r.seekMore()
}

func (r *Rank) seekMore() {
	n := &r.nest
	for r.env.State == stateActive && n.found < len(n.seek) && n.found < nestSeeks {
		ino := n.seek[n.found]
		n.found++
		r.locator.Open(ino, func(in *cache.Inode) {
			if in == nil || in.Rec.Nlink == 0 {
				r.sought(ino, nil)
				return
			}
			r.readNest(in)
		})
	}
}

// readNest reads the header of a directory, or the directory that has the first name of a file.
func (r *Rank) readNest(in *cache.Inode) {
	in.Pin()
	done := func() {
		r.cache.Unpin(in)
		r.sought(in.Ino(), in)
	}
	if in.IsDir() {
		d := r.cache.DirOf(in)
		if d.HasHeader() {
			done()
			return
		}
		d.OnRead(done)
		r.cache.FetchHeader(d)
		return
	}
	if len(in.Rec.Backs) == 0 {
		done()
		return
	}
	first := in.Rec.Backs[0]
	r.locator.InFrags(first.Dir, first.Name, func(d *cache.Dir) {
		if d != nil {
			done()
			return
		}
		r.readFirst(in, done)
	})
}

// readFirst reads the directory that has the first name of a file, or tells its rank what to count there.
func (r *Rank) readFirst(in *cache.Inode, done func()) {
	if len(in.Rec.Backs) == 0 {
		done()
		return
	}
	first := in.Rec.Backs[0]
	r.locator.Locate(first.Dir, func(at subtree.Place) {
		up := at.Inode
		if at.Undecided != nil { // whose the name is will be decided; until then the inode is being looked for
			at.Undecided.Wait(done)
			return
		}
		if up == nil || !up.IsDir() || len(in.Rec.Backs) == 0 {
			r.cache.Unpin(in)
			r.sought(in.Ino(), nil)
			switch {
			case len(in.Rec.Backs) == 0 || in.Rec.Nlink == 0:
			case up == nil && at.Rank != wire.NoRank:
				r.tellCharge(in, at.Rank, 0)
			default:
				r.uncounted(in)
			}
			return
		}
		r.locator.WhenNamed(up, first.Name, func(d *cache.Dir) {
			if len(in.Rec.Backs) == 0 || in.Rec.Backs[0] != first {
				r.readFirst(in, done) // renamed while its directory was read
				return
			}
			if f := d.Whole().ForeignFragFor(first.Name); f != nil && r.subtrees.Get(f.Ino()) != nil {
				m := r.subtrees.Get(f.Ino())
				if m.State == record.Importing || r.subtrees.Apart(m) {
					m.Wait(done)
					return
				}
				r.cache.Unpin(in)
				r.sought(in.Ino(), nil)
				r.tellCharge(in, m.Rank, 0)
				return
			}
			done()
		})
	})
}

// sought ends the search for one; in is nil when it is no more.
func (r *Rank) sought(ino wire.Ino, in *cache.Inode) {
	n := &r.nest
	for i, x := range n.seek[:n.found] {
		if x == ino {
			n.seek, n.order = slices.Delete(n.seek, i, i+1), slices.Delete(n.order, i, i+1)
			n.found--
			break
		}
	}
	if in != nil && !in.Dropped() {
		if in.IsDir() {
			r.owesIfDifferent(in)
		} else {
			r.owes(in)
			r.env.Timers.Set(&n.due, r.env.Now) // before the directory with its name can leave the cache
		}
	}
	r.seekMore()
}

// lists reports whether in is known to owe, perhaps.
func (n *nestState) lists(in *cache.Inode) bool {
	ino := in.Rec.Ino
	return in.RstatDirty || slices.Contains(n.seek, ino) || slices.Contains(n.held, ino) || slices.Contains(n.told, ino)
}
