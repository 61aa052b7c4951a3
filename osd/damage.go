package osd

import (
	"cmp"
	"math"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// What tools ask about data that no replica or shard can provide (docs/internals/damage.md).

// resumeIfReopened runs the operations that have waited for the marks of a PG that was given up.
func (p *pg) resumeIfReopened() {
	if len(p.waitReopen) == 0 || p.o.env.Map.Closed(p.id) {
		return
	}
	wait := p.waitReopen
	p.waitReopen = nil
	for _, q := range wait {
		p.o.start(q)
	}
}

// Undamaged reports whether this OSD leads a PG and knows that no object of it is damaged. pgNum is
// as for List.
func (o *OSD) Undamaged(id wire.PGID) (pgNum uint32, sound bool) {
	p := o.pgs[id]
	if p == nil || !p.primary() || !p.set.Active {
		return 0, false
	}
	broken, _ := p.repairs.Broken()
	coding := p.coder.Stat()
	shardsSound := coding == nil || coding.Counted && coding.Lost == 0
	unmarked := !o.env.Map.HadLoss(id) && (!p.mayHaveMarks() || p.lostCount.None())
	return p.pgNum, broken == 0 && shardsSound && unmarked
}

// mayHaveMarks reports whether the PG has been given up, or layers may have taken data without shards.
func (p *pg) mayHaveMarks() bool { return p.o.env.Map.HadLoss(p.id) || p.set.Pool().Coding.Used() }

func (p *pg) damageOf(name string) wire.Damage {
	switch marked := len(p.objects.Lost(name)) > 0; {
	case marked && p.o.env.Map.HadLoss(p.id):
		return wire.DamageGivenUp
	case marked, p.coder.Lost(name):
		return wire.DamageShards
	case p.repairs.Unfound(name):
		return wire.DamageChecksum
	case p.repairs.Undecided(name):
		return wire.DamageUndecided
	default:
		return wire.Undamaged
	}
}

// unreadable is the damage of an object and its layers, by their names.
type unreadable struct {
	objects *object.Collection
	names   []string // those with damage, the head first
	ranges  map[string]lostdata.Ranges
	unfound []string // their bad blocks are not in ranges yet
}

// findUnreadable collects what the core knows.
func (p *pg) findUnreadable(head string, h layers.Head) *unreadable {
	u := &unreadable{objects: p.objects, ranges: map[string]lostdata.Ranges{}}
	add := func(name string) {
		u.ranges[name] = p.objects.Lost(name).Union(p.coder.LostRanges(name))
		if p.repairs.Unfound(name) {
			u.unfound = append(u.unfound, name)
		}
		if len(u.ranges[name]) > 0 || p.repairs.Unfound(name) {
			u.names = append(u.names, name)
		}
	}
	add(head)
	for _, id := range h.Layers {
		add(wire.LayerName(id, head))
	}
	return u
}

// readBadBlocks completes the ranges. It is for a job outside the core.
func (u *unreadable) readBadBlocks() {
	for _, name := range u.unfound {
		u.ranges[name] = u.ranges[name].Union(u.objects.BadBlocks(name))
	}
}

// readUnreadable answers ObjUnreadable, or returns false if it must wait.
func (p *pg) readUnreadable(q *op) bool {
	m := q.msg
	h, headErr := p.objects.Head(m.Object)
	u := p.findUnreadable(m.Object, h)
	w := p.withLayers(q, object.Outside, func(w *layerWork, s layers.Store) {
		v, err := layers.At(s, m.Object, h, cmp.Or(m.Snap, math.MaxUint64))
		lost := lostdata.Between(0, wire.MaxObjectBytes) // without its records, every read fails
		switch {
		case headErr != nil || err != nil:
		case v == nil:
			w.errno = object.ENOENT
			return
		default:
			u.readBadBlocks()
			lost = v.Select(func(name string) []wire.Extent { return u.ranges[name] })
			if m.Snap == 0 || h.Current(m.Snap) {
				lost = u.ranges[m.Object] // also past its size
			}
		}
		data := wire.PutExtents(lost)
		w.results = []wire.ObjResult{{Data: data, DataLen: uint32(len(data))}}
	})
	return p.answerFromLayers(q, w)
}

// accept plans ObjAcceptLoss, in a job outside the core.
func (u *unreadable) accept() (changes []layers.Change) {
	u.readBadBlocks()
	for _, name := range u.names {
		c := layers.Change{Name: name}
		st, _ := u.objects.Stat(name)
		for _, e := range u.ranges[name].Within(0, st.Size) {
			c.Muts = append(c.Muts, wire.ObjOp{Kind: wire.ObjZero, Off: e.Off, Len: e.Len})
		}
		if len(u.objects.Lost(name)) > 0 {
			c.Muts = append(c.Muts, lostdata.Ranges(nil).Step())
		}
		if st.Size == 0 && len(u.ranges) == 1 { // it was made only for marks past the end of its file
			c.Muts = []wire.ObjOp{{Kind: wire.ObjRemove}}
		}
		if len(c.Muts) > 0 {
			changes = append(changes, c)
		}
	}
	return changes
}
