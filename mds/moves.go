package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Directories that change hands (docs/internals/ranks.md). The name of a directory stays with the rank that
// owns the directory above; the inode, its names and all below belong to one rank. Where the two
// differ, the first has a remote name and the second the inode in links/:
//
//	rank that has the name            rank that has the directory
//	given: N is rank I's       ⟷      taken: N is here, its name is rank X's
//
// On the way a directory is pending with who is to get it: journaled, and served to nobody until the
// rank it comes from has said how it ended. What the journal of that one says decides (rule XP2).
//
// The table of these is small, one line for each pinned directory; an entry brings the line that it
// changes, and the head of a segment all (XP6), so that a replay knows whom the rank is auth for
// before it reads a directory.

// move is a line and what is not durable of it.
type move struct {
	record.Subtree
	line    uint64     // which change of the table it came with
	settled bool       // given: the other side is known to have ended it
	kept    errno      // given: why its rank does not give it back, while it is told …
	denied  bool       // … which is that we did not take it just then
	waiters []func()   // requests for a directory whose owner is not decided
	ending  bool       // pending: it is being installed
	heard   uint64     // taken: the last question of the part's directory that changed it (fragstat.go)
	told    *wire.Sums // taken: what the name's rank was told and has not answered
	idle    int        // … of a part of a directory: how long nobody has used it (fraghome.go)
	whole   bool       // … it is to go home, and not to be divided for that
	cedes   bool       // … or its fragments are, each by itself (fragcede.go)
}

// sortedMoves is the table in an order that no map decides.
func (r *Rank) sortedMoves() []*move {
	out := make([]*move, 0, len(r.moves))
	for _, m := range r.moves {
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b *move) int {
		if a.Ino < b.Ino {
			return -1
		}
		return 1
	})
	return out
}

// setMove changes the line of a directory, in the cache and in ent.
func (r *Rank) setMove(ent *entry, rec record.Subtree) *move {
	m := &move{Subtree: rec}
	if rec.State == record.NoSubtree {
		r.turnLine(rec.Ino, nil)
	} else {
		r.turnLine(rec.Ino, m)
	}
	ent.Moves = append(ent.Moves, rec)
	return m
}

// replayMove takes a line of the journal in. What was given away is not ours to flush, whatever the
// journal said of it before.
func (r *Rank) replayMove(rec *record.Subtree) {
	r.turnLine(rec.Ino, nil)
	if rec.State == record.NoSubtree {
		return
	}
	r.turnLine(rec.Ino, &move{Subtree: *rec})
	if rec.State == record.Exported {
		if in := r.cache.Inode(rec.Ino); in != nil && in.Primary() == nil {
			r.cache.Forget(in)
		}
	}
}

const (
	whyArriving = "the directory is on its way from another rank"
	whyLeaving  = "the directory is on its way to another rank"

	whyBounds = "directories below are at other ranks, which have not said yet that they know it"

	whyNotActive = "the other rank is failing over"
	whyAskedBack = "another rank is asked for the directory"
)

// undecided parks q until it is known whose directory m is.
func (r *Rank) undecided(q *request, m *move) errno {
	m.waiters = append(m.waiters, r.waker(q))
	return r.parkFree(q, whyArriving)
}

func (m *move) wake() {
	w := m.waiters
	m.waiters = nil
	for _, fn := range w {
		fn()
	}
}

// mustHoldMoves: a directory is in the cache of its owner only, and at home where the table says.
func (r *Rank) mustHoldMoves() {
	for ino, m := range r.moves {
		in := r.cache.Inode(ino)
		switch m.State {
		case record.Exported, record.Importing:
			if m.State == record.Exported && !m.Named {
				continue // it only shows the way until the index does, and may come back below something else meanwhile
			}
			must.Holdf(in == nil || in.IsStub() && (in.Dir() == nil || !in.Dir().Dirty()), "%v is in the cache, and the table says %d", ino, m.State)
			if up := r.cache.Inode(m.Parent); m.Named && up != nil && !up.IsStub() {
				dn, known := up.CachedName(m.Name)
				must.Holdf(!known || dn != nil && dn.Ino() == ino, "the name of %v is to be %v/%q, which leads elsewhere", ino, up, m.Name)
			}
		case record.Imported:
			must.Holdf(in == nil || in.IsStub() || in.Primary() == nil || in.Primary().Dir().Inode().Ino().IsLinksDir(), "%v was taken, and is at home in %v", ino, in)
		}
	}
}

// moveOf is the line of the directory that dn, a far name, leads to, decided; q waits until it is.
func (r *Rank) moveOf(q *request, dn *cache.Dentry) (*move, errno) {
	m := r.moves[dn.Ino()]
	switch {
	case m == nil:
		r.logf(LogError, "%v leads to a directory of another rank, and nobody knows of which", dn)
		return nil, eIO
	case m.State == record.Importing || r.apart(m):
		return nil, r.undecided(q, m)
	}
	return m, ok
}
