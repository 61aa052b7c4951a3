package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// The index finds the home of an inode that is known by number only (4.15): omap objects
// index.<ino>>12>, key the number, value (directory, name). It is written together with the
// directory's flush, never per operation; what the journal holds is newer and in the cache
// after every replay, so a stale line is never asked for. A purge takes its line out.

// place is where an inode is, as far as this rank can tell.
type place struct {
	in   *cache.Inode // here
	rank wire.Rank    // in nil: another rank's; NoRank: nowhere, or on its way
	m    *subtree.Row // it is on its way, at or below this directory, and it is not decided whose it is
}

// openByIno finds an inode of ours by number, and what lies above it; done gets nil when it is nowhere here.
func (r *Rank) openByIno(ino wire.Ino, done func(*cache.Inode)) {
	r.locate(ino, 0, func(p place) { done(p.in) })
}

// locate finds an inode by number, whoever has it: up the index to a directory that is cached here, was
// handed over, or is the root or the links directory of some rank. Every line of what was handed over is
// in the index before that (checkpoint in exporttree.go), and the line of the directory itself before the
// rank it comes from forgets that it went (indexWait); so a line may be old, but leads to the right rank.
func (r *Rank) locate(ino wire.Ino, depth int, done func(place)) {
	r.locateAbove(ino, depth, 0, done)
}

// locateAbove is one step of locate. Outdated index entries can form a cycle for a while, and a tree
// can be of any depth, so a long walk ends only if it meets mark again (Brent's algorithm).
func (r *Rank) locateAbove(ino wire.Ino, depth int, mark wire.Ino, done func(place)) {
	if in := r.cache.Inode(ino); in != nil && !in.IsStub() {
		done(place{in: in})
		return
	}
	nowhere := place{rank: wire.NoRank}
	here := func() {
		if in := r.cache.Inode(ino); in != nil && !in.IsStub() {
			done(place{in: in})
			return
		}
		done(nowhere)
	}
	switch m := r.subtrees.Get(ino); {
	case depth > 4096 && ino == mark:
		done(nowhere)
		return
	case ino < wire.FirstFreeIno:
		if at := ino.SystemRank(); at != r.cfg.Rank {
			nowhere.rank = at
		}
		done(nowhere)
		return
	case m == nil:
	case m.State == record.Exported:
		done(place{rank: m.Rank})
		return
	case m.State == record.Importing:
		done(place{rank: wire.NoRank, m: m})
		return
	case m.State == record.Imported:
		r.cache.OpenIn(r.cache.LinksDir(ino), ino, cache.StrayName(ino), here)
		return
	}
	r.index.Lookup(ino, func(_ uint32, location []byte) {
		var rec record.Location
		if location == nil || wire.Unmarshal(location, &rec) != nil {
			if at := r.giver(ino); at != r.cfg.Rank {
				nowhere.rank = at
			}
			here()
			return
		}
		if depth&(depth-1) == 0 {
			mark = ino
		}
		r.locateAbove(rec.Dir, depth+1, mark, func(p place) {
			if p.in == nil {
				done(p)
				return
			}
			if !p.in.IsDir() {
				done(nowhere)
				return
			}
			r.whenNamed(p.in, rec.Name, func(d *cache.Dir) { r.cache.OpenIn(d, ino, rec.Name, here) })
		})
	})
}
