package recovery

import (
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// Another host still sees the files that this one has deleted during an outage, and may save them by moving their
// directory. So a return withholds a deletion or rename if that directory, or one above it, has moved.

// maxPlaces limits the directories above a change that are checked.
const maxPlaces = 64

// A place is where the client has last seen a directory.
type place struct {
	entryName
	ino wire.Ino
}

// placesAbove begins with the place of dir, and ends below the root or where the cache does. A directory that a
// takeover has restored has no name until its next lookup.
func (r *reclaim) placesAbove(dir wire.Ino) (places []place) {
	for in := r.Inodes.Get(dir); in != nil && !in.IsRoot() && len(places) < maxPlaces; in = in.Parent() {
		at := in.Location()
		places = append(places, place{entryName{at.Parent, at.Name}, in.Ino})
	}
	return places
}

// placesOf lists the directories above the names that a request may destroy or take away.
func (r *reclaim) placesOf(ch *strandedChange) []place {
	switch req := ch.call.Req; req.Op {
	case wire.OpUnlink:
		return r.placesAbove(req.Ino)
	case wire.OpRename:
		return append(r.placesAbove(req.Ino), r.placesAbove(req.NewDir)...)
	default:
		return nil
	}
}

// moves is what a replay knows of the directories that other hosts have moved.
type moves struct {
	births map[wire.Ino]*strandedChange
	own    map[wire.Ino]bool   // directories that the stranded changes move
	latest map[place]wire.Time // when a directory has left its place at the latest; zero if it is still there
}

func (r *reclaim) newMoves(births map[wire.Ino]*strandedChange) *moves {
	m := &moves{births: births, own: map[wire.Ino]bool{}, latest: map[place]wire.Time{}}
	for _, ch := range r.changes {
		if ch.call.Req.Op == wire.OpRename && ch.inodes[2] != nil {
			m.own[ch.inodes[2].Ino] = true
		}
	}
	return m
}

// isRescued reports whether a change removes an older file from a directory that has moved since. A move that
// preceded the change is no rescue: the client has merely not learnt of it.
func (r *reclaim) isRescued(o *op.Op, m *moves, ch *strandedChange) bool {
	isOlder := func(ino wire.Ino) bool { return ino != 0 && m.births[ino] == nil }
	if !ch.acknowledged || len(ch.places) == 0 || !isOlder(ch.call.Req.GivenIno) && !isOlder(ch.victim()) {
		return false
	}
	for _, p := range ch.places {
		if m.own[p.ino] || !isOlder(p.ino) {
			continue
		}
		if _, known := m.latest[p]; !known {
			m.latest[p] = r.leftAt(o, ch.rank, p)
		}
		if ch.call.Req.Attr.Ctime.Before(m.latest[p]) {
			return !r.over()
		}
	}
	return false
}

// leftAt goes by the directory's ctime, which a move sets.
func (r *reclaim) leftAt(o *op.Op, origin *evictedSession, p place) (latest wire.Time) {
	// A rank refuses a reclaim after any change of the directory, and a lookup without a flag would end the reclaim.
	if p.name != "" && r.leadsTo(o, origin, p, wire.ReqReplay) {
		return wire.Time{}
	}
	getattr := r.newCall(&wire.Request{Op: wire.OpGetattr, Ino: p.ino, Mask: inode.StatMask}, func(m *wire.Reply) {
		if m.Target != nil {
			latest = m.Target.Attr.Ctime
		}
	})
	if r.ask(o, origin, getattr) != nil || latest == (wire.Time{}) {
		return r.Env.Wall()
	}
	return latest
}

// leadsTo reports whether the rank has that inode under that name.
func (r *reclaim) leadsTo(o *op.Op, origin *evictedSession, p place, flags wire.ReqFlags) (same bool) {
	ask := &wire.Request{Op: wire.OpLookup, Flags: flags, Ino: p.dir, Name: p.name}
	lookup := r.newCall(ask, func(m *wire.Reply) {
		same = m.Target != nil && m.Target.Ino == p.ino || m.Far != nil && m.Far.Ino == p.ino
	})
	return r.ask(o, origin, lookup) == nil && same
}
