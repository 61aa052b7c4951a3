package osd

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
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
	shardsSound := coding == nil || coding.Counted && coding.Lost == 0 && !p.coder.AnyUnchecked()
	unmarked := !o.env.Map.HadLoss(id) && (!p.mayHaveMarks() || p.lostCount.None())
	return p.pgNum, broken == 0 && shardsSound && unmarked
}

// mayHaveMarks reports whether the PG has been given up, or layers or clones may have taken lost data.
func (p *pg) mayHaveMarks() bool { return p.metMarks || p.poolHadLoss() || p.set.Pool().Coding.Used() }

func (p *pg) poolHadLoss() bool {
	return slices.ContainsFunc(p.o.env.Map.Losses, func(l clustermap.Loss) bool { return l.PG.Pool == p.id.Pool })
}

// causeOfMarks returns the likeliest one. A clone takes the marks of its origin from another PG.
func (p *pg) causeOfMarks() wire.Damage {
	switch {
	case p.o.env.Map.HadLoss(p.id):
		return wire.DamageGivenUp
	case p.set.Pool().Coding.Used():
		return wire.DamageShards
	case p.poolHadLoss():
		return wire.DamageGivenUp
	default:
		return wire.DamageChecksum
	}
}

func (p *pg) damageOf(name string) wire.Damage {
	switch {
	case len(p.objects.Lost(name)) > 0:
		p.metMarks = true
		return p.causeOfMarks()
	case p.coder.Lost(name):
		return wire.DamageShards
	case p.repairs.Unfound(name):
		return wire.DamageChecksum
	case p.repairs.Undecided(name):
		return wire.DamageUndecided
	case p.objects.Revived(name):
		return wire.DamageGivenUp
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
	// stranded are the bytes that can be read, but only from shards of which too few are left.
	stranded map[string]lostdata.Ranges
}

// findUnreadable collects what the core knows of an operation's object. It returns nil if the operation
// must first wait for the holders of shards that no audit has checked.
func (p *pg) findUnreadable(q *op, h layers.Head) *unreadable {
	names := []string{q.msg.Object}
	for _, id := range h.Layers {
		names = append(names, wire.LayerName(id, q.msg.Object))
	}
	if q.inspection == nil {
		q.inspection = p.coder.Inspect(names, p.runParked)
	}
	if q.inspection == nil || q.inspection.Running() {
		q.why = whyShards
		return nil
	}
	u := &unreadable{objects: p.objects, ranges: map[string]lostdata.Ranges{}, stranded: map[string]lostdata.Ranges{}}
	for _, name := range names {
		lost, stranded := p.coder.DivideLost(name, q.inspection)
		u.ranges[name] = p.objects.Lost(name).Union(lost)
		u.stranded[name] = stranded
		if p.repairs.Unfound(name) {
			u.unfound = append(u.unfound, name)
		}
		if len(u.ranges[name])+len(u.stranded[name]) > 0 || p.repairs.Unfound(name) || p.objects.Revived(name) {
			u.names = append(u.names, name)
		}
	}
	return u
}

// readBadBlocks completes the ranges. It is for a job outside the core.
func (u *unreadable) readBadBlocks() {
	for _, name := range u.unfound {
		u.ranges[name] = u.ranges[name].Union(u.objects.BadBlocks(name))
	}
}

// revived returns all bytes of an object if it is from an older copy of the PG.
func (u *unreadable) revived(name string) []wire.Extent {
	if !u.objects.Revived(name) {
		return nil
	}
	return lostdata.Between(0, wire.MaxObjectBytes)
}

// readUnreadable answers ObjUnreadable, or returns false if it must wait. With Excl the step fails
// while lost shards may still return. More in its result says that the other data may be outdated.
func (p *pg) readUnreadable(q *op) bool {
	m := q.msg
	h, headErr := p.objects.Head(m.Object)
	u := p.findUnreadable(q, h)
	if u == nil {
		return false
	}
	mayReturn := func(name string) bool { return p.coder.MayReturn(name, q.inspection) }
	undecided := m.Ops[0].Excl && slices.ContainsFunc(u.names, mayReturn)
	w := p.withLayers(q, object.Outside, func(w *layerWork, s layers.Store) {
		outdated := false
		v, err := layers.At(s, m.Object, h, cmp.Or(m.Snap, math.MaxUint64))
		lost := lostdata.Between(0, wire.MaxObjectBytes) // without its records, every read fails
		switch {
		case headErr != nil || err != nil:
		case v == nil:
			w.errno = object.ENOENT
			return
		case undecided:
			w.errno = object.EIO
			return
		default:
			outdated = len(v.Select(u.revived)) > 0
			u.readBadBlocks()
			lost = v.Select(func(name string) []wire.Extent { return u.ranges[name] })
			if m.Snap == 0 || h.Current(m.Snap) {
				lost = u.ranges[m.Object] // also past its size
			}
		}
		data := wire.PutExtents(lost)
		w.results = []wire.ObjResult{{Data: data, DataLen: uint32(len(data)), More: outdated}}
	})
	return p.answerFromLayers(q, w)
}

const (
	// maxRescuedBytes limits the stranded bytes that one ObjAcceptLoss holds. The next one goes on.
	maxRescuedBytes = wire.MaxObjectBytes
	// rescueEntryBytes is the most of them in one log entry.
	rescueEntryBytes = 2 << 20
)

// limitRescue leaves out the stranded bytes for which there is no room.
func (u *unreadable) limitRescue(fits func(bytes uint64) bool) {
	total := uint64(0)
	for _, name := range u.names {
		n := u.stranded[name].Blocks().Bytes()
		if total+n > maxRescuedBytes || !fits(total+n) {
			delete(u.stranded, name)
		} else {
			total += n
		}
	}
}

// rescue plans to replicate the stranded bytes of an object. Until then they have no redundancy, and
// the object counts as lost.
func (u *unreadable) rescue(s layers.Store, name string) (changes []layers.Change, _ error) {
	for _, e := range u.stranded[name] {
		for off, end := e.Off, e.Off+e.Len; off < end; off += rescueEntryBytes {
			data := make([]byte, min(end-off, rescueEntryBytes))
			if err := s.Read(name, off, data); err != nil {
				return nil, err
			}
			write := wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: data, DataLen: uint32(len(data))}
			changes = append(changes, layers.Change{Name: name, Muts: []wire.ObjOp{write}})
		}
	}
	return changes, nil
}

// probeMarks fails if a mark borders on bad bytes that no repair has met yet. Punching only the mark
// would leave their block bad. The failure starts the repair, after which the block is good or unfound.
func (u *unreadable) probeMarks(s layers.Store, name string) error {
	if slices.Contains(u.unfound, name) {
		return nil
	}
	var probe [1]byte
	st, _ := u.objects.Stat(name)
	for _, unmarked := range lostdata.Holes(u.objects.Lost(name).Within(0, st.Size), st.Size) {
		for _, at := range []uint64{unmarked.Off, unmarked.Off + unmarked.Len - 1} {
			if u.objects.ReadAt(name, at, probe[:]) == nil { // unlike s, it asks for no shards
				continue
			}
			if err := s.Read(name, at, probe[:]); err != nil && !errors.Is(err, layers.ErrLost) {
				return err
			}
		}
	}
	return nil
}

// accept plans ObjAcceptLoss, in a job outside the core.
func (u *unreadable) accept(s layers.Store) (changes []layers.Change, _ error) {
	u.readBadBlocks()
	for _, name := range u.names {
		if err := u.probeMarks(s, name); err != nil {
			return nil, err
		}
		rescued, err := u.rescue(s, name)
		if err != nil {
			return nil, err
		}
		changes = append(changes, rescued...)
		c := layers.Change{Name: name}
		st, _ := u.objects.Stat(name)
		for _, e := range u.ranges[name].Within(0, st.Size) {
			c.Muts = append(c.Muts, wire.ObjOp{Kind: wire.ObjZero, Off: e.Off, Len: e.Len})
		}
		if len(c.Muts) > 0 {
			c.Muts = append(c.Muts, u.objects.ForgetOrigin(name)...)
		}
		// An unfound object needs some change even if its bad blocks have been overwritten since.
		if len(u.objects.Lost(name)) > 0 || slices.Contains(u.unfound, name) {
			c.Muts = append(c.Muts, lostdata.Ranges(nil).Step())
		}
		if u.objects.Revived(name) {
			c.Muts = append(c.Muts, wire.ObjOp{Kind: wire.ObjRmXattr, Key: lostdata.RevivedXattr})
		} else if st.Size == 0 && len(u.ranges) == 1 { // it was made only for marks past the end of its file
			c.Muts = []wire.ObjOp{{Kind: wire.ObjRemove}}
		}
		if len(c.Muts) > 0 {
			changes = append(changes, c)
		}
	}
	return changes, nil
}
