package rstat

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

const (
	batchInodes   = 512 // dirty inodes that one step propagates
	entryDentries = 96  // dentries in one journal entry
)

// Run propagates a batch if it is time, and continues the reads. It reports whether it did either.
func (s *Tracker) Run() bool {
	due := s.due.Due(s.d.Env.Now)
	if !due && len(s.tasks) == 0 || !s.d.Env.Active() || !s.d.Log.Writable() {
		return false
	}
	if due {
		s.propagate()
	}
	for _, t := range slices.Backward(slices.Clone(s.tasks)) { // a task may wait for a later one
		t.advance()
	}
	s.tasks = slices.DeleteFunc(s.tasks, (*Task).Done)
	return true
}

// PropagateAll leaves no dirty inode in the queue.
func (s *Tracker) PropagateAll() {
	for len(s.dirty) > 0 {
		s.require()
	}
}

// require starts to propagate all that is dirty, whatever the state of inest. That is complete when
// s.taken reaches the result.
func (s *Tracker) require() uint64 {
	if s.required = s.taken + uint64(len(s.dirty)); len(s.dirty) > 0 {
		s.propagate()
	}
	return s.required
}

// batch goes from the leaves up, so a busy directory costs each ancestor one record.
type batch struct {
	*Tracker
	forced  bool
	byDepth [][]*cache.Inode
	entry   *update.Entry
}

func (s *Tracker) propagate() {
	b := batch{Tracker: s, forced: s.taken < s.required}
	n := min(len(s.dirty), batchInodes)
	list := slices.Clone(s.dirty[:n])
	s.dirty = slices.Delete(s.dirty, 0, n)
	s.taken += uint64(n)
	rest := len(s.dirty)
	if s.d.Env.Timers.Stop(&s.due); rest > 0 {
		s.propagateSoon()
	}
	for _, in := range list {
		b.take(in)
	}
	// The files have made more directories dirty.
	list, s.dirty = slices.Clone(s.dirty[rest:]), slices.Delete(s.dirty, rest, len(s.dirty))
	for _, in := range list {
		if in.IsDir() {
			b.take(in)
		} else {
			s.dirty = append(s.dirty, in)
		}
	}
	for depth := len(b.byDepth) - 1; depth >= 0; depth-- {
		for _, in := range b.byDepth[depth] {
			b.dir(in, depth)
		}
	}
	b.submit()
}

func (s *Tracker) propagateSoon() { s.d.Env.Timers.Set(&s.due, max(s.d.Env.Now, 1)) }

func (b *batch) take(in *cache.Inode) {
	switch in.RstatDirty = false; {
	case in.Dropped() || in.Purging || in.IsStray():
	case !in.IsDir():
		b.file(in)
	default:
		depth := 0
		for at := in; at.Primary() != nil && !at.IsStub(); at = at.Parent() {
			depth++
		}
		b.queue(in, depth)
	}
}

func (b *batch) queue(in *cache.Inode, depth int) {
	for len(b.byDepth) <= depth {
		b.byDepth = append(b.byDepth, nil)
	}
	in.RstatDirty = true
	b.byDepth[depth] = append(b.byDepth[depth], in)
}

// dir moves a directory's delta into its parent.
func (b *batch) dir(in *cache.Inode, depth int) {
	in.RstatDirty = false
	if in.IsStub() || in.Primary() == nil || !hasHeader(in) {
		b.load(in.Ino())
		return
	}
	parent := in.Parent()
	target := parent.Ino()
	if row := b.d.Subtrees.Get(in.Ino()); row.Is(record.Imported) {
		target = row.Parent
	}
	switch {
	case !stale(in):
	case !b.forced && !b.locks.TryWrite(target):
		b.d.Env.Timers.Stop(&b.due) // try again after the lag
		b.MarkDirty(in)
	case parent.Ino().IsLinksDir():
		b.reportDir(in)
	default:
		in.Primary().Dir().SubRstat(in.Rec.Rstat())
		in.Rec.SetRstat(in.Dir().Header.Rstat)
		in.Primary().Dir().AddRstat(in.Rec.Rstat())
		b.journal(in.Primary())
		if !parent.RstatDirty && parent.Ino() != wire.RootIno {
			b.queue(parent, depth-1)
		}
	}
}

// file charges a hard-linked file to its first link.
func (b *batch) file(in *cache.Inode) {
	if !stale(in) || len(in.Rec.Backs) == 0 {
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
	dn.Dir().SubRstat(dn.Counted())
	b.Charge(dn, in)
	b.journal(dn, in.Primary())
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
