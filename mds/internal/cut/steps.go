package cut

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// step begins a part of a round's work. It returns a function that continues it in each turn of the
// rank, and reports whether it has ended.
type step func() (ended func() bool)

// until is a step that only waits.
func until(ended func() bool) step { return func() func() bool { return ended } }

// sequence runs steps one after the other.
func sequence(steps ...step) func() bool {
	var ended func() bool
	return func() bool {
		for ended == nil || ended() {
			if len(steps) == 0 {
				return true
			}
			ended, steps = steps[0](), steps[1:]
		}
		return false
	}
}

// each calls begin for all items. For those that it accepts, it then calls pending until that is false,
// for the first few at a time.
func each[T any](e *env.Env, items []T, atOnce int, begin, pending func(T) bool) func() bool {
	var open []T
	return func() bool {
		turn := e.Turn()
		for ; len(items) > 0 && turn.Next(); items = items[1:] {
			if begin(items[0]) {
				open = append(open, items[0])
			}
		}
		for i := 0; i < min(atOnce, len(open)) && turn.Next(); {
			if pending(open[i]) {
				i++
			} else {
				open[i], open = open[0], open[1:]
			}
		}
		return len(items)+len(open) == 0
	}
}

// maxFlushes limits the dirfrags that a cut writes at a time.
const maxFlushes = 64

// work is until for what counts as work if it has not ended already.
func (f *freeze) work(ended func() bool) step {
	return until(func() bool {
		done := ended()
		f.worked = f.worked || !done
		return done
	})
}

// open calls use with each of the directories that this rank has, once its header is cached.
func (f *freeze) open(inos []wire.Ino, use func(*cache.Inode)) func() bool {
	const atOnce = 64
	reading, round := 0, f.round
	var read func(in *cache.Inode)
	read = func(in *cache.Inode) {
		if f.round == round && f.freeze == f && in != nil && in.IsDir() && !in.Dropped() && !in.IsStray() && !in.IsSystem() {
			if d := f.Cache.DirOf(in); !d.HasHeader() {
				f.Cache.FetchHeader(d)
				d.OnRead(func() { read(in) })
				return
			}
			use(in)
		}
		reading--
	}
	return func() bool {
		for turn := f.Env.Turn(); len(inos) > 0 && reading < atOnce && turn.Next(); inos = inos[1:] {
			reading++
			f.Open(inos[0], read)
		}
		return len(inos)+reading == 0
	}
}

// findRoots looks for the roots that are this rank's. After Prepare it skips those that were not.
func (f *freeze) findRoots() func() bool {
	earlier := f.roots
	f.roots = map[wire.Ino]*cache.Inode{}
	inos := slices.DeleteFunc(slices.Sorted(maps.Keys(f.ids)), func(ino wire.Ino) bool {
		return earlier != nil && earlier[ino] == nil && f.Cache.Inode(ino) == nil
	})
	return f.open(inos, func(in *cache.Inode) {
		if in.IsFrag() || subtree.WasFrag(in) {
			return
		}
		f.roots[in.Ino()] = in
		if earlier[in.Ino()] == nil {
			f.Caps.Announce(in) // see ShowsEmbedded
		}
		if f.sealed { // earlier, a pin would block an export that the cut waits for
			in.Pin()
			f.pinned = append(f.pinned, in)
		}
	})
}

// markSubtrees gives the covered subtree roots the new snapshots, whose roots other ranks have.
func (f *freeze) markSubtrees() func() bool {
	var inos []wire.Ino
	for _, row := range f.Subtrees.Roots() {
		if !f.Bugs.SubtreesUnmarked && len(f.above(f.Ancestors.Find(row.Parent))) > 0 {
			inos = append(inos, row.Ino)
		}
	}
	return f.open(inos, func(in *cache.Inode) {
		if f.Cover.Mark(in, f.marks(in)) {
			e := f.Updates.BeginUnstamped()
			e.AddDentry(in.Primary())
			f.Updates.Submit(e)
			f.Subtrees.Shortcuts.Changed(in.Ino())
		}
	})
}

// recallDelegations precedes recallWriters, because asynchronous creates add writers.
func (f *freeze) recallDelegations() func() bool {
	var ended func() bool
	found := true
	held := func(dir *cache.Inode) bool {
		if dir.Dropped() || issuer.Delegate(dir) == nil || !f.undelegable(dir) {
			return false
		}
		f.Caps.Delegations.Revoke(dir)
		found, f.worked, f.awaited = true, true, dir
		return true
	}
	return func() bool { // their holders may make further delegated directories meanwhile
		for ended == nil || ended() {
			if !found {
				return true
			}
			found, ended = false, each(f.Env, f.Caps.Delegations.All(), 1, held, held)
		}
		return false
	}
}

// recallWriters also awaits older revokes. So a silent writer delays Prepare, in which nobody pauses.
func (f *freeze) recallWriters() func() bool {
	busy := func(in *cache.Inode) (is bool) {
		if in.Dropped() || !f.covers(in) {
			return false
		}
		f.Env.Work(in.Caps.Len())
		for _, rec := range in.Caps.All() {
			switch forbidden := f.Forbidden(in, rec); {
			case !cache.MayWrite(rec) || f.refusesOlder(in, rec):
			case rec.Pending&forbidden != 0:
				f.Caps.Refresh(in)
				is = true
			case rec.Issued&forbidden != 0 || rec.Revoking() && rec.RevokedAt < f.began:
				is = true
			}
		}
		if is = is || in.File() != nil && in.File().Probing; is {
			f.worked, f.awaited = true, in
		}
		return is
	}
	return each(f.Env, f.Cache.Writable(), 1, busy, busy)
}

// refusesOlder fails the snapshots of a file whose writer could not keep them.
func (f *freeze) refusesOlder(in *cache.Inode, rec *caps.Record) bool {
	s := f.Sessions.Get(rec.Client)
	if !s.Alive() || issuer.KnowsSnapshots(s) {
		return false
	}
	for _, m := range f.marks(in) {
		f.refusals[m.Root] = fmt.Sprintf("the mount %s may be writing to %q, and needs version 0.3.0", s.Mount(), f.Ancestors.Path(in))
	}
	return true
}

// propagated reports whether the statistics of all covered changes have reached their parents. That
// rewrites the entries above each change, by which a diff finds it.
func (f *freeze) propagated() bool {
	pending := func() bool {
		return !f.Bugs.StatsLag && slices.ContainsFunc(f.Stats.Pending(), func(ino wire.Ino) bool { return f.covers(f.Cache.Inode(ino)) })
	}
	if !pending() {
		return true
	}
	f.worked = true
	f.Stats.PropagateAll()
	return !pending()
}

// flush stores the covered changes so far.
func (f *freeze) flush() func() bool {
	end := f.Log.End()
	return each(f.Env, slices.Clone(f.Cache.DirtyDirs()), maxFlushes, f.unstored, func(d *cache.Dir) bool {
		if f.sealed && f.Bugs.LastChangesUnstored {
			return false
		}
		f.worked = true
		if !d.Dirty() || d.DirtySince() >= end {
			return false
		}
		f.flushing = true
		f.Cache.Flush(d)
		f.flushing = false
		return true
	})
}

// arrived reports whether no subtree is between two ranks.
func (f *freeze) arrived() bool {
	for _, row := range f.Subtrees.All {
		if row.Is(record.Importing) || f.Subtrees.Apart(row) {
			return false
		}
	}
	return true
}

// readPending waits for the inodes that a failover has left to be read. Among them are the files of dead
// writers, whose probes recallWriters must see.
func (f *freeze) readPending() func() bool { return f.Stats.AwaitLoads() }

func (f *freeze) prepare() func() bool {
	writeAhead := func() func() bool {
		f.propagated()
		f.linksAt = f.Log.End()
		return f.flush()
	}
	return sequence(until(func() bool { return !f.Exporting() }), f.findRoots, f.markSubtrees, f.readPending,
		f.recallDelegations, f.recallWriters, writeAhead, writeAhead) // the first may take long, and the second catches up
}

// drain precedes the rank's acknowledgement of isnap.
func (f *freeze) drain() func() bool {
	return sequence(f.recallDelegations, f.recallWriters, until(func() bool { return !f.Coordinating() }))
}

// settle repeats the recalls, because a rename on a rank that froze later may have covered more.
func (f *freeze) settle() func() bool {
	first := !f.sealed
	// Until all ranks are sealed, one could have finished and flushed work of which another has a part.
	f.sealed, f.worked = true, first && len(f.ranks) > 1
	return sequence(f.work(f.arrived), f.findRoots, f.markSubtrees, f.recallDelegations, f.recallWriters, until(f.propagated),
		func() func() bool {
			if first {
				f.linksAt = f.Log.End()
			}
			return f.flush()
		})
}

// report describes the roots.
func (f *freeze) report(a *wire.SnapAnswer) {
	a.Worked = f.worked
	for _, ino := range slices.Sorted(maps.Keys(f.ids)) {
		r := wire.SnapRootReport{Ino: ino, Refusal: cmp.Or(f.refusals[ino], f.refusals[0])}
		r.Spoiled = cmp.Or(f.spoiled[ino], f.spoiled[0])
		in := f.roots[ino]
		if in != nil && f.sealed && !f.worked {
			r.Dentry, r.Path = in.Primary().Encode(), f.Ancestors.Path(in)
			r.Bytes, r.Files = in.Dir().Header.RBytes, in.Dir().Header.RFiles
		}
		if in != nil || r.Refusal != "" || r.Spoiled != "" {
			a.Roots = append(a.Roots, r)
		}
	}
	if !slices.Equal(f.ranks, Ranks(f.Env)) {
		a.Failure = "the set of ranks is changing"
	}
}

// release makes sure that no write in flight or to come names a snapshot that is being trimmed (SN7).
func (p *Participant) release() func() bool {
	trimming := map[uint32]bool{}
	for _, row := range p.Cover.Table.Rows(0) {
		if row.State == wire.SnapTrimming {
			trimming[uint32(row.ID)] = true
		}
	}
	interrupted := int64(0)
	interrupt := func(in *cache.Inode) (found bool) {
		for _, rec := range in.Caps.All() {
			if trimming[rec.Keep] && rec.Issued&caps.AnyWrite != 0 && !in.Dropped() {
				p.Caps.Interrupt(in, rec)
				found, interrupted = true, p.Env.Now
			}
		}
		return found
	}
	revoking := func(in *cache.Inode) bool {
		p.awaited = in
		return slices.ContainsFunc(in.Caps.All(), func(rec *caps.Record) bool { return rec.Revoking() && rec.RevokedAt <= interrupted })
	}
	return sequence(
		func() func() bool { return each(p.Env, p.Caps.Delegations.All(), 1, interrupt, revoking) },
		func() func() bool { return each(p.Env, p.Cache.Writable(), 1, interrupt, revoking) },
		func() func() bool {
			unanswered := p.Caps.Store.Unanswered()
			return func() bool { return !unanswered() }
		})
}
