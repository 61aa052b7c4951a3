package osd

import (
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/osd/internal/space"
	"github.com/capstan-fs/capstan/wire"
)

// Operations that involve the layers of snapshots. Their reads happen in a job outside the core. The
// operation stays at the front of its object's queue meanwhile, so neither head nor layers change.

// layerWork is the outcome of such a job.
type layerWork struct {
	interval uint64
	version  wire.Version // of the head
	running  bool
	view     *object.View

	err     error
	errno   uint32
	results []wire.ObjResult
	changes []layers.Change
	muts    []wire.ObjOp
	unread  object.Want // what the changes copy as damaged
}

// withLayers returns the outcome of work, or nil if the operation must wait and run again.
func (p *pg) withLayers(q *op, first object.Access, work func(*layerWork, layers.Store)) *layerWork {
	st, _ := p.objects.Stat(q.msg.Object)
	start := func(access object.Access) *layerWork {
		w := &layerWork{interval: p.set.Interval, version: st.Version, running: access != object.InStep, view: p.view(q)}
		run := func() {
			work(w, w.view.Objects.Layers(access))
			w.err = shardError(w.err, w.view)
		}
		q.layers = w
		if !w.running {
			run()
			return w
		}
		q.why = whyDisk
		p.disk.Read(sched.Urgent, run, func() {
			w.running = false
			p.runParked()
		})
		return w
	}
	w := q.layers
	if w == nil || w.interval != p.set.Interval || w.version != st.Version {
		w = start(first)
	}
	if w.running {
		return nil
	}
	if needsShards(w.view) {
		q.layers = nil
		p.fetchShards(q, w.view)
		return nil
	}
	switch bad, damaged := errors.AsType[object.UnreadableError](w.err); {
	case errors.Is(w.err, object.ErrWouldWait):
		start(object.Outside)
	case !damaged:
		if w.err != nil { // lost data or a missing layer, which fsck names
			w.errno, w.results, w.changes, w.muts = object.EIO, nil, nil, nil
		}
		return w
	case p.busy(q.msg.Object):
		q.why = whyWrite
	case q.why == whyHeal && !p.repairs.Repairing(string(bad)):
		start(object.Outside)
	case p.repairs.Repair(string(bad)):
		q.why = whyHeal
	default:
		start(object.Salvage)
	}
	return nil
}

// readsLayers reports whether a read needs more than the head.
func (p *pg) readsLayers(m *wire.OSDOp) bool {
	if kind := m.Ops[0].Kind; m.Snap == 0 || kind == wire.ObjList || m.Other != 0 {
		return m.Snap != 0 || kind == wire.ObjLayers
	}
	h, err := p.objects.Head(m.Object)
	return err != nil || !h.Current(m.Snap)
}

// readLayers answers such a read, or returns false if it must wait.
func (p *pg) readLayers(q *op) bool {
	m, pgNum := q.msg, p.pgNum
	w := p.withLayers(q, object.Outside, func(w *layerWork, s layers.Store) {
		var h layers.Head
		var v *layers.View
		switch m.Ops[0].Kind {
		case wire.ObjLayers:
			w.results, w.err = layers.List(s, &m.Ops[0], pgNum)
		case wire.ObjList:
			w.errno, w.results, w.err = w.view.Objects.ListAt(m, pgNum)
		default:
			if h, w.err = layers.HeadOf(s, m.Object); w.err == nil {
				v, w.err = layers.At(s, m.Object, h, m.Snap)
			}
			if w.err == nil {
				w.errno, w.results, w.err = v.Run(m.Ops, m.Other)
			}
		}
	})
	return p.answerFromLayers(q, w)
}

// answerFromLayers replies with the outcome of withLayers, and reports whether there was one.
func (p *pg) answerFromLayers(q *op, w *layerWork) bool {
	if w == nil {
		return false
	}
	var data [][]byte
	for _, r := range w.results {
		if len(r.Data) > 0 {
			data = append(data, r.Data)
		}
	}
	p.o.env.Stats.Reads++
	p.o.reply(q, &wire.OSDReply{Errno: w.errno, Ops: w.results}, data...)
	p.readDone(q)
	return true
}

// planLayers returns the changes that must precede a write, and adapts x to them. It reports false if
// the operation must wait.
func (p *pg) planLayers(q *op, x *object.Result) ([]layers.Change, bool) {
	w, needed := p.workOnLayers(q, x)
	if !needed {
		return nil, true
	}
	if w == nil || p.searchesFirst(q, w.unread) {
		return nil, false
	}
	growth := uint64(0)
	for _, c := range w.changes {
		growth += object.Growth(c.Muts)
		if p.held(c.Name) {
			q.why = whyDisk
			return nil, false
		}
	}
	x.Errno, x.Muts = w.errno, w.muts
	if growth > 0 && !p.mayPreserve(q.msg, growth+object.Growth(w.muts)) {
		x.Errno, x.Muts = object.ENOSPC, nil
		return nil, true
	}
	return w.changes, true
}

// maxSearches bounds searchesFirst, since no search names a key that rot has changed by its true name.
const maxSearches = 3

// searchesFirst begins a repair if the last one has not asked for these pieces, which went bad later. The
// write would discard good copies of them. It reports whether the operation must wait.
func (p *pg) searchesFirst(q *op, unread object.Want) bool {
	if unread.Pieces.None() || q.searches == maxSearches || p.repairs.Searched(unread.Name, unread.Pieces) {
		return false
	}
	q.searches++
	q.layers = nil
	q.why = whyHeal
	p.repairs.RepairAgain(unread.Name)
	return true
}

// workOnLayers runs the part of a write that concerns layers, if it needs one. See withLayers.
func (p *pg) workOnLayers(q *op, x *object.Result) (_ *layerWork, needed bool) {
	m, head, muts := q.msg, x.Head, x.Muts
	switch first := &m.Ops[0]; {
	case x.Errno != 0:
		return nil, false
	case len(m.Ops) == 1 && first.Kind == wire.ObjTrim:
		id, older := wire.SnapID(first.Off), wire.SnapID(first.Len)
		mayCopy := p.mayMerge(wire.LayerName(id, m.Object))
		return p.withLayers(q, object.Outside, func(w *layerWork, s layers.Store) {
			w.changes, w.err = layers.Trim(s, m.Object, head, id, older, mayCopy)
			w.unread = p.objects.NoteSources(wire.LayerName(id, m.Object), w.changes)
			if errors.Is(w.err, layers.ErrNoRoom) {
				w.errno, w.err = object.EAGAIN, nil
			}
		}), true
	case len(m.Ops) == 1 && first.Kind == wire.ObjAcceptLoss:
		// Off may name a layer, since the head does not list one that an interrupted plan has left.
		if id := wire.SnapID(first.Off); id != 0 && !slices.Contains(head.Layers, id) {
			head.Layers = append(slices.Clip(head.Layers), id)
		}
		damage := p.findUnreadable(q, head)
		if damage == nil {
			return nil, true
		}
		damage.limitRescue(func(bytes uint64) bool { return p.mayPreserve(m, bytes) })
		return p.withLayers(q, object.Outside, func(w *layerWork, s layers.Store) { w.changes, w.err = damage.accept(s) }), true
	case len(muts) == 0 || m.Keep == nil && len(head.Layers) == 0:
		return nil, false
	default:
		return p.withLayers(q, object.InStep, func(w *layerWork, s layers.Store) {
			w.changes, w.muts, w.err = layers.Preserve(s, m.Object, head, m.Keep, muts)
			p.objects.NoteOrigin(m.Object, head, m.Keep, w.changes)
			w.unread = p.objects.NoteSources(m.Object, w.changes)
		}), true
	}
}

// mayPreserve reports whether there is room to copy old data into a layer. A copy of replicated
// blocks takes the place of those that the change frees, so it may use the reserve. A copy of coded
// blocks is replicated and frees no shard, so it must leave the ranks' reserve alone.
func (p *pg) mayPreserve(m *wire.OSDOp, growth uint64) bool {
	switch {
	case !p.objects.Coded(m.Object):
		return p.o.space.Fits(growth)
	case m.Flags&(wire.OSDGranted|wire.OSDFullTry) != 0: // it was accepted while there was room
		return p.fullness() != space.Failsafe && p.o.space.Fits(growth)
	default:
		return p.fullness() == space.HasRoom && p.o.space.StaysBelowFull(growth)
	}
}

// mayMerge reports whether a trim may copy a layer's data to an older one. That frees nothing, so it
// can wait. A coded layer even grows until it is encoded again, which a nearly full cluster cannot do.
func (p *pg) mayMerge(layer string) bool {
	st, _ := p.objects.Stat(layer)
	if p.fullness() != space.HasRoom {
		return false
	}
	if p.objects.Coded(layer) {
		return !p.o.env.Map.NearFull && p.o.space.StaysBelowNearFull(st.Size)
	}
	return p.o.space.StaysBelowFull(st.Allocated)
}

// logOwn logs a change that no client has asked for. Like a goodbye, it leaves no record for resends.
func (p *pg) logOwn(c layers.Change) {
	st, _ := p.objects.Stat(c.Name)
	v := p.nextVersion()
	h := &wire.LogEntry{Version: v, Prev: p.log.Last(), Object: c.Name, Prior: st.Version, After: versionAfter(v, c.Muts),
		Client: wire.Instance{Kind: wire.KindOSD}, Oldest: 1}
	rec, err := wire.Append(nil, h)
	must.NoErr(err, "encode entry %v", v)
	p.appendEntry(&pglog.Entry{LogEntry: h, Rec: rec, Muts: c.Muts})
}
