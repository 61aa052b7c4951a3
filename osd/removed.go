package osd

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// PGs of a pool that was removed. The map says so for ever, since numbers of pools are not given
// again, so an OSD needs to remember nothing: whatever its store has of such a pool when it sees the
// map, now or after years in a drawer, goes in the background.

const goneNames = 256 // objects of removed pools that are deleted between two ticks

// abandon ends the PG's part in everything. Who waits for it sends again, and is told.
func (p *pg) abandon() {
	if !p.removed {
		p.adopt(clustermap.PGConfig{Interval: p.set.Interval + 1, Primary: wire.NoOSD})
		p.removed = true
	}
}

// deleteGone deletes some more, one PG after the other, and forgets those of which nothing is left.
func (o *OSD) deleteGone() {
	left := goneNames
	o.order = slices.DeleteFunc(o.order, func(p *pg) bool {
		if !p.removed || !p.log.Idle() {
			return false
		}
		if p.gone {
			delete(o.pgs, p.id)
			return true
		}
		if left == 0 {
			return false
		}
		names := o.store.ListObjects(p.id, p.deleted, left)
		t := &pglog.Txn{RemovePG: len(names) == 0}
		for _, n := range names {
			t.Objs = append(t.Objs, object.Change{Name: n.Name, Remove: true})
			p.deleted = n.Name
		}
		left -= len(names)
		p.gone = t.RemovePG
		p.log.Submit(t)
		return false
	})
}

// Gone counts the objects of removed pools that are left here.
func (o *OSD) Gone() (n int) {
	for _, p := range o.order {
		if p.removed {
			n += o.store.Count(p.id)
		}
	}
	return n
}
