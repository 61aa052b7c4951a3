package rstat

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

const (
	entryDentries = 96 // dentries in one journal entry
	inodeWork     = 3  // further units for an inode that is propagated

	entryOwnerBytes   = 4 << 10 // a larger table of owners ends an entry
	ownerBytesPerUnit = 256
)

// Run propagates for a turn if it is time, and continues the reads. It reports whether it did either.
func (s *Tracker) Run() bool {
	due := s.due.Due(s.d.Env.Now) || s.batch != nil
	if !due && len(s.tasks)+len(s.edits.queue) == 0 || !s.d.Env.Active() || !s.d.Log.Writable() {
		return false
	}
	if due {
		s.propagate()
	}
	s.runEdits()
	s.d.Env.Work(len(s.tasks))
	for _, t := range slices.Backward(slices.Clone(s.tasks)) { // a task may wait for a later one
		t.advance()
	}
	s.tasks = slices.DeleteFunc(s.tasks, (*Task).Done)
	return true
}

// PropagateAll empties the queue, unless that takes half of what a step may do. The rest then
// follows in the next steps.
func (s *Tracker) PropagateAll() {
	s.require()
	for ; s.taken < s.required || len(s.dirty) > 0; s.require() {
		if s.d.Env.StepWork() >= env.MaxStepWork/2 {
			return
		}
	}
}

// require starts to propagate all that is dirty, whatever the state of inest. That is complete when
// s.taken reaches the result.
func (s *Tracker) require() uint64 {
	s.required = s.taken + uint64(len(s.dirty))
	if s.batch != nil {
		s.required += s.batch.taken
		s.batch.forced = true
	}
	switch {
	case s.taken == s.required:
	case s.d.Env.StepWork() < env.MaxStepWork/2: // any number of readers may arrive in one step
		s.propagate()
	default:
		s.propagateSoon()
	}
	return s.required
}

// batch goes from the leaves up, so a busy directory costs each ancestor one record. It may take
// several steps. Depths only decide the order, so renames in between do no harm.
type batch struct {
	*Tracker
	forced bool
	taken  uint64 // from Tracker.dirty

	unsorted []*cache.Inode       // files and directories
	unplaced []*cache.Inode       // directories whose depth is not known yet
	path     []*cache.Inode       // from the first of those upwards
	depths   map[*cache.Inode]int // of the directories on earlier paths
	byDepth  [][]*cache.Inode
	queued   map[*cache.Inode]bool // in byDepth
	entry    *update.Entry
}

func (b *batch) pending() (list []wire.Ino) {
	if b != nil {
		for _, in := range slices.Concat(b.unsorted, b.unplaced, slices.Concat(b.byDepth...)) {
			list = append(list, in.Ino())
		}
	}
	return list
}

func (s *Tracker) propagate() {
	turn := s.d.Env.Turn()
	if s.batch == nil {
		s.beginBatch()
	}
	b := s.batch
	done := b.sort(turn) && b.place(turn) && b.ascend(turn)
	b.submit()
	if done {
		s.taken, s.batch = s.taken+b.taken, nil
	}
	if s.taken < s.required {
		s.propagateSoon()
	}
}

func (s *Tracker) beginBatch() {
	s.batch = &batch{Tracker: s, forced: s.taken < s.required, taken: uint64(len(s.dirty)), unsorted: s.dirty,
		depths: map[*cache.Inode]int{}, queued: map[*cache.Inode]bool{}}
	s.dirty = nil
	s.d.Env.Timers.Stop(&s.due)
}

func (s *Tracker) propagateSoon() { s.d.Env.Timers.Set(&s.due, max(s.d.Env.Now, 1)) }

func gone(in *cache.Inode) bool { return in.Dropped() || in.Purging || in.IsStray() }

// sort charges the files and keeps the directories. It reports whether it has finished.
func (b *batch) sort(turn env.Turn) bool {
	for ; len(b.unsorted) > 0; b.unsorted = b.unsorted[1:] {
		switch in := b.unsorted[0]; {
		case !turn.Next():
			return false
		case gone(in):
			in.RstatDirty = false
		case in.IsDir():
			b.unplaced = append(b.unplaced, in)
		default:
			in.RstatDirty = false
			b.d.Env.Work(inodeWork)
			earlier := len(b.dirty)
			b.file(in)
			if len(b.dirty) > earlier && b.dirty[earlier].IsDir() { // that of its first link
				b.unplaced, b.dirty = append(b.unplaced, b.dirty[earlier]), slices.Delete(b.dirty, earlier, earlier+1)
			}
		}
	}
	return true
}

// place files the directories by depth, and reports whether it has finished. It passes each ancestor
// once.
func (b *batch) place(turn env.Turn) bool {
	for ; len(b.unplaced) > 0; b.unplaced = b.unplaced[1:] {
		if len(b.path) == 0 {
			b.path = append(b.path, b.unplaced[0])
		}
		for len(b.path) > 0 {
			if !turn.Next() {
				return false
			}
			last := len(b.path) - 1
			switch at := b.path[last]; {
			case b.depths[at] > 0:
				b.path = b.path[:last]
				if last > 0 {
					b.depths[b.path[last-1]] = b.depths[at] + 1
				}
			case at.Dropped() || at.Primary() == nil || at.IsStub():
				b.depths[at] = 1
			default:
				b.path = append(b.path, at.Parent())
			}
		}
		b.queue(b.unplaced[0], b.depths[b.unplaced[0]])
	}
	return true
}

func (b *batch) queue(in *cache.Inode, depth int) {
	for len(b.byDepth) <= depth {
		b.byDepth = append(b.byDepth, nil)
	}
	in.RstatDirty, b.queued[in] = true, true
	b.byDepth[depth] = append(b.byDepth[depth], in)
}

// ascend propagates the deepest directories first, and reports whether it has finished.
func (b *batch) ascend(turn env.Turn) bool {
	for len(b.byDepth) > 0 {
		depth := len(b.byDepth) - 1
		switch level := b.byDepth[depth]; {
		case len(level) == 0:
			b.byDepth = b.byDepth[:depth]
		case !turn.Next():
			return false
		default:
			b.byDepth[depth] = level[1:]
			delete(b.queued, level[0])
			b.d.Env.Work(inodeWork)
			b.dir(level[0], depth)
		}
	}
	return true
}

// dir moves a directory's delta into its parent.
func (b *batch) dir(in *cache.Inode, depth int) {
	in.RstatDirty = false
	if gone(in) {
		return
	}
	if in.IsStub() || in.Primary() == nil || !hasHeader(in) {
		b.load(in.Ino())
		return
	}
	b.Propagating(in)
	parent := in.Parent()
	target := parent.Ino()
	if row := b.d.Subtrees.Get(in.Ino()); row.Is(record.Imported) {
		target = row.Parent
	}
	switch {
	case !b.stale(in):
	case !b.forced && !b.locks.TryWrite(target):
		b.d.Env.Timers.Stop(&b.due) // try again after the lag
		b.MarkDirty(in)
	case parent.Ino().IsLinksDir():
		b.reportDir(in)
	default:
		dn := in.Primary()
		old := dn.Counted()
		in.Rec.SetRstat(in.Dir().Outward())
		b.replace(dn.Dir(), old, dn.Counted())
		b.d.Env.Work(len(old.Owners) / ownerBytesPerUnit)
		b.journal(dn)
		if len(in.Rec.Rstat().Owners) > entryOwnerBytes {
			b.submit()
		}
		// A reader does not wait for the later batch that a dirty parent may be in.
		if (!parent.RstatDirty || b.forced && !b.queued[parent]) && parent.Ino() != wire.RootIno {
			b.queue(parent, max(depth-1, 0))
		}
	}
}

// file charges a hard-linked file to its first link.
func (b *batch) file(in *cache.Inode) {
	if !b.stale(in) || len(in.Rec.Backs) == 0 {
		return
	}
	b.queueEdit(in)
	if in.Rec.Rstat() == chargeOf(in) {
		return
	}
	var dn *cache.Dentry
	ino, first, known := in.Ino(), in.Rec.Backs[0], false
	if dir := cmp.Or(b.d.FragWith(&first), b.d.Cache.Inode(first.Dir)); hasHeader(dir) {
		dn, known = dir.CachedName(first.Name)
	}
	if dn == nil || dn.Kind() != record.Remote || dn.Ino() != ino {
		if known {
			b.uncounted(in)
		} else {
			b.load(ino)
		}
		return
	}
	if x := b.d.Subtrees.FrozenBy(dn.Dir().Inode()); x != nil { // the importer has its sums already
		b.frozen = append(b.frozen, ino)
		x.Wait(func() {
			b.frozen = slices.DeleteFunc(b.frozen, func(i wire.Ino) bool { return i == ino })
			b.load(ino)
		})
		return
	}
	b.uncharge(dn, in.Rec.Charge())
	b.Charge(dn, in)
	b.journal(dn, in.Primary())
}

// uncharge subtracts what a link counts, before it gets the next charge.
func (s *Tracker) uncharge(dn *cache.Dentry, next record.Charge) {
	if old := dn.Charge(); old == nil || *old != next {
		s.advance(dn.Dir())
	}
	dn.Dir().SubRstat(dn.Counted())
}

// uncounted gives up on damage that fsck finds.
func (s *Tracker) uncounted(in *cache.Inode) {
	first := in.Rec.Backs[0]
	s.d.Env.Errorf("%v is counted nowhere: its first link %v/%q does not lead to it", in, first.Dir, first.Name)
}

func (b *batch) journal(dentries ...*cache.Dentry) {
	if b.entry == nil {
		b.entry = b.d.Updates.BeginUnstamped()
	}
	for _, dn := range dentries {
		b.entry.AddDentry(dn)
	}
	if len(b.entry.Changed()) >= entryDentries {
		b.submit()
	}
}

func (b *batch) submit() {
	if b.entry != nil {
		b.pos, b.entry = b.d.Updates.Submit(b.entry), nil
	}
}
