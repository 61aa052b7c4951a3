package recovery

import (
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// Another host still sees the files that this one has deleted during an outage, and may save them by moving their
// directory. So a return withholds a deletion if that directory, or one above it, has moved.

// maxPlaces limits the directories above a deletion that are checked.
const maxPlaces = 64

// A place is where the client has last seen a directory.
type place struct {
	entryName
	ino wire.Ino
}

// placesAbove begins with the place of dir, and ends below the root or where the cache does.
func (r *reclaim) placesAbove(dir wire.Ino) (places []place) {
	for in := r.Inodes.Get(dir); in != nil && !in.IsRoot() && len(places) < maxPlaces; in = in.Parent() {
		at := in.Location()
		if at.Name == "" {
			break
		}
		places = append(places, place{entryName{at.Parent, at.Name}, in.Ino})
	}
	return places
}

// hasMoved asks once for each place, and keeps the answers in stays.
func (r *reclaim) hasMoved(o *op.Op, ch *strandedChange, stays map[place]bool) bool {
	for _, p := range ch.places {
		if _, known := stays[p]; !known {
			stays[p] = r.leadsTo(o, ch.rank, p)
		}
		if !stays[p] {
			return true
		}
	}
	return false
}

// leadsTo reports whether the rank has that inode under that name.
func (r *reclaim) leadsTo(o *op.Op, origin *evictedSession, p place) (same bool) {
	ask := &wire.Request{Op: wire.OpLookup, Flags: wire.ReqReclaim, Ino: p.dir, Name: p.name}
	lookup := r.newCall(ask, func(m *wire.Reply) {
		same = m.Target != nil && m.Target.Ino == p.ino || m.Far != nil && m.Far.Ino == p.ino
	})
	return r.ask(o, origin, lookup) == nil && same
}
