package rstat

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// maxLoads is how many inodes are read at a time.
const maxLoads = 8

// load is an inode that cannot be propagated before its header or its first link is read.
type load struct {
	ino wire.Ino
	seq uint64
}

// Loading lists those inodes.
func (s *Tracker) Loading() (list []wire.Ino) {
	for _, l := range s.loads {
		list = append(list, l.ino)
	}
	return list
}

// AwaitLoads returns a function that reports whether the inodes that are Loading now have been read.
func (s *Tracker) AwaitLoads() (ended func() bool) {
	mark := s.loadSeq
	return func() bool { return len(s.loads) == 0 || s.loads[0].seq > mark }
}

// Restore takes the Pending list of a replayed segment head.
func (s *Tracker) Restore(pending []wire.Ino) {
	s.loads = nil
	for _, ino := range pending {
		s.load(ino)
	}
}

// Recover corrects that list by what the rest of the journal has shown. Resume must follow.
func (s *Tracker) Recover() {
	suspect := map[wire.Ino]bool{}
	for _, l := range s.loads {
		suspect[l.ino] = true
		s.ReportAnew(l.ino)
		s.noteRootEdit(l.ino)
	}
	for _, in := range s.d.Cache.Recovering() {
		if hasHeader(in) {
			s.ReportAnew(in.Ino())
			s.noteRootEdit(in.Ino())
		}
		if in.IsStray() || !in.IsDir() || hasHeader(in) {
			suspect[in.Ino()] = s.stale(in) || in.IsStub() && hasHeader(in) && in.Dir().FragOf() == nil
		}
	}
	maps.DeleteFunc(suspect, func(ino wire.Ino, is bool) bool { return !is || ino < wire.FirstFreeIno })
	s.Restore(slices.Sorted(maps.Keys(suspect)))
}

func (s *Tracker) load(ino wire.Ino) {
	s.loadSeq++
	s.loads = append(s.loads, load{ino, s.loadSeq})
	s.Resume()
}

// Resume starts the reads that are waiting, if the rank is active.
func (s *Tracker) Resume() {
	for s.d.Env.Active() && s.running < min(len(s.loads), maxLoads) {
		l := s.loads[s.running]
		s.running++
		done := func() {
			i := slices.Index(s.loads, l)
			copy(s.loads[1:], s.loads[:i]) // it is among the first few, and a failover may queue very many
			s.loads = s.loads[1:]
			s.running--
			s.Resume()
		}
		s.d.Open(l.ino, func(in *cache.Inode) {
			if in == nil {
				done()
				return
			}
			in.Pin()
			s.read(in, func() {
				s.d.Cache.Unpin(in)
				done()
			})
		})
	}
}

func (s *Tracker) read(in *cache.Inode, done func()) {
	switch {
	case in.Dropped() || in.IsStray() || !in.IsDir() && len(in.Rec.Backs) == 0:
		done()
	case !in.IsDir():
		s.queueEdit(in)
		s.readFirstLink(in, in.Rec.Backs[0], done)
	case s.d.HasHeader(in, func() { s.read(in, done) }):
		s.MarkIfStale(in)
		done()
	}
}

func (s *Tracker) readFirstLink(in *cache.Inode, first record.Backpointer, done func()) {
	s.findLink(first, func(d *cache.Dir, rank wire.Rank) {
		switch {
		case in.Dropped() || in.IsStray() || !isFirstLink(in, first):
			s.read(in, done)
			return
		case d != nil:
			s.MarkDirty(in)
			s.propagateSoon() // before d can leave the cache
		case rank != wire.NoRank:
			s.reportFile(in, rank, 0)
		default:
			s.uncounted(in)
		}
		done()
	})
}

func isFirstLink(in *cache.Inode, link record.Backpointer) bool {
	return len(in.Rec.Backs) > 0 && in.Rec.Backs[0] == link
}

// findLink calls fn with the local dirfrag of a link, or else with its rank or NoRank. It waits for
// the outcome of imports.
func (s *Tracker) findLink(link record.Backpointer, fn func(*cache.Dir, wire.Rank)) {
	again := func() { s.findLink(link, fn) }
	inDir := func(d *cache.Dir) {
		var row *subtree.Row
		if f := d.Whole().ForeignFragFor(link.Name); f != nil {
			row = s.d.Subtrees.Get(f.Ino())
		}
		switch {
		case row == nil:
			fn(d, wire.NoRank)
		case row.State == record.Exported:
			fn(nil, row.Rank)
		default:
			row.Wait(again)
		}
	}
	s.d.InFrags(link.Dir, link.Name, func(d *cache.Dir) {
		if d != nil {
			fn(d, wire.NoRank)
			return
		}
		s.d.Locate(link.Dir, func(at subtree.Place) {
			switch {
			case at.Undecided != nil:
				at.Undecided.Wait(again)
			case at.Inode == nil:
				fn(nil, at.Rank)
			case !at.Inode.IsDir():
				fn(nil, wire.NoRank)
			default:
				s.d.WhenNamed(at.Inode, link.Name, inDir)
			}
		})
	})
}
