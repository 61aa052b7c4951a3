package osd

import (
	"errors"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/coder"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

// Operations on erasure-coded objects (docs/internals/erasure.md). They run on a view, which notes
// the coded bytes that they need. The primary fetches those and runs the operation again.

// shardFetch is what an operation has fetched.
type shardFetch struct {
	pieces  []object.Piece
	running bool
}

func (p *pg) newCoder() *coder.Coder {
	return coder.New(&p.o.env, coder.Deps{Set: p.set, Log: p.log, Objects: p.objects, Disk: p.disk, Shared: p.o.coders,
		Busy: p.busy, Held: p.held, Repair: p.repairs.Repair, NextVersion: p.nextVersion,
		KeepsBefore: p.standing.KeepsShardsBefore, Outdated: p.standing.Outdated,
		Quiet: func(name string) bool {
			_, head := wire.ParseLayer(name)
			return p.queues[name] == nil && p.queues[head] == nil
		},
		HasRoom: p.hasRoomToExpand,
		Append:  func(name string, muts []wire.ObjOp) { p.logOwn(layers.Change{Name: name, Muts: muts}) },
	})
}

// hasRoomToExpand reports whether no replica is nearly full, so that coded data may become replicated again.
func (p *pg) hasRoomToExpand(n uint64) bool {
	isShort := func(q *acting.Peer) bool { return p.set.Counts(q) && p.o.space.PeerIsShort(q.ID) }
	return !slices.ContainsFunc(p.set.Peers, isShort) && p.o.space.StaysBelowNearFull(0) && p.o.space.Fits(n)
}

func (o *OSD) newHolder() *shards.Holder {
	return shards.New(&o.env, shards.Deps{Store: newObjectStore(o.store), Disk: o.disk, TakeSpace: o.space.TakeShard, Buffer: o.cfg.Buffer,
		Submit: func(id wire.PGID, changes []object.Change, meta []wire.KV, seq uint64) {
			t := &Txn{PG: id, Meta: meta, RemovePG: len(changes)+len(meta) == 0}
			for _, c := range changes {
				t.Objs = append(t.Objs, ObjTxn(c))
			}
			if !t.RemovePG && DividedFor(o.store, id) == 0 { // tools and older releases expect it of every PG
				t.Meta = append(t.Meta, pgNumKV(1))
			}
			o.space.Submitted()
			o.startFetches()
			stored := o.cfg.Stored
			o.store.Submit(t, func(err error) { stored(id, seq, err) })
		}})
}

// shardMsg handles the messages about shards, which belong to no interval. It reports false for others.
func (o *OSD) shardMsg(from wire.OSDID, ev *Event) bool {
	switch m := ev.Msg.(type) {
	case *wire.ShardPut:
		o.holder.OnPut(from, m, ev.Data, ev.Sums)
	case *wire.ShardGet:
		o.holder.OnGet(from, m)
	case *wire.ShardDelete:
		o.holder.OnDelete(m)
	case *wire.ShardsAudited:
		o.holder.OnAudited(m)
	case *wire.ShardReply:
		o.coders.OnReply(from, m, ev.Data)
	case *wire.ShardQuery:
		if p := o.pgs[m.PG]; p != nil {
			p.coder.OnQuery(from, m)
		}
	default:
		return false
	}
	return true
}

func prefetchShards(s Prefetcher, m *wire.ShardQuery) {
	for _, ref := range m.Shards[:min(len(m.Shards), wire.MaxShardRefs)] {
		s.Prefetch(m.PG, ref.Object, nil)
	}
}

// view returns one with the pieces that an operation has.
func (p *pg) view(q *op) *object.View {
	if q.shards == nil {
		return p.objects.View(nil)
	}
	return p.objects.View(q.shards.pieces)
}

// objectsFor returns what an operation runs on. The view is nil unless it may meet coded objects.
// The object decides, not the map: a member may get a block map before it hears of the pool's profile.
func (p *pg) objectsFor(q *op) (*object.Collection, *object.View) {
	lists := slices.ContainsFunc(q.msg.Ops, func(op wire.ObjOp) bool { return op.Kind == wire.ObjList })
	if !p.objects.Coded(q.msg.Object) && (!lists || !p.set.Pool().Coding.Used()) {
		return p.objects, nil
	}
	v := p.view(q)
	return v.Objects, v
}

func needsShards(v *object.View) bool { return v != nil && len(v.Needs) > 0 }

func lacksShards(v *object.View) bool { return v != nil && v.Err != nil }

// fetchShards gets what a view needs for an operation that waits in its object's queue. If too many
// fetches are under way, the next tick runs the operation again.
func (p *pg) fetchShards(q *op, v *object.View) { p.beginFetch(q, v, p.runParked) }

func (p *pg) beginFetch(q *op, v *object.View, then func()) bool {
	if q.shards == nil {
		q.shards = &shardFetch{}
	}
	f := q.shards
	q.why = whyShards
	f.running = p.coder.Fetch(v.Needs, func(got []object.Piece) {
		f.pieces, f.running = slices.Concat(got, f.pieces), false
		then()
	})
	return f.running
}

// fetchAside is fetchShards for a plain read, which leaves the queue so that it delays no other
// operation. It reports false if the read must wait in the queue after all.
func (p *pg) fetchAside(q *op, v *object.View) bool {
	began := p.beginFetch(q, v, func() {
		if i := slices.Index(p.waitShards, q); i >= 0 { // unless its client has gone
			p.waitShards = slices.Delete(p.waitShards, i, i+1)
			p.o.start(q)
		}
	})
	if began {
		p.waitShards = append(p.waitShards, q)
	}
	return began
}

// adaptToShards adds to a write and to the changes of its layers what their block maps need. It
// reports false if the operation must wait for the rest of a block that it changes in part.
func (p *pg) adaptToShards(q *op, x *object.Result, coded bool, changes []layers.Change) ([]layers.Change, bool) {
	if len(changes) == 0 && (x.Errno != 0 || !coded) {
		return changes, true
	}
	v := p.view(q)
	all := v.Adapt(append(slices.Clip(changes), layers.Change{Name: q.msg.Object, Muts: x.Muts}))
	muts := all[len(changes)].Muts
	switch added := object.Growth(muts) - object.Growth(x.Muts); {
	case needsShards(v):
		p.fetchShards(q, v)
		return nil, false
	case lacksShards(v):
		x.Errno, x.Muts = object.EIO, nil
	case added > 0 && !p.o.space.Fits(object.Growth(muts)):
		x.Errno, x.Muts = object.ENOSPC, nil
	default:
		x.Muts = muts
		return all[:len(changes)], true
	}
	return nil, true
}

// shardError returns the error of work on layers, given that of its view.
func shardError(workErr error, v *object.View) error {
	if v.Err != nil && !errors.Is(v.Err, object.ErrShardsLost) { // the work has seen a loss itself
		return v.Err
	}
	return workErr
}

// shardsOn names the holders that an operation waits for.
func (p *pg) shardsOn(name string) (out []WaitOn) {
	for _, id := range p.coder.Awaited(name) {
		out = append(out, WaitOn{"osd", id, fmt.Sprintf("osd.%d (%s) to send or store a shard of %q", id, p.o.upText(id), name)})
	}
	if len(out) == 0 {
		out = append(out, WaitOn{"op", wire.NoOSD, "the shards of the object or of its layers"})
	}
	return out
}

// Compressed returns the data that is stored compressed in the PGs that this OSD leads, and the room
// that this saves on all OSDs.
func (o *OSD) Compressed() (bytes, saved uint64) {
	for _, p := range o.order {
		b, s := p.coder.Compressed()
		bytes, saved = bytes+b, saved+s
	}
	return bytes, saved
}

// scrubSummary adds the check of the shards to that of the replicas.
func (p *pg) scrubSummary() ScrubSum {
	s, shards := ScrubSum(p.scrubs.Summary()), p.coder.Scrubbed()
	s.Running = s.Running || shards.Running
	s.Bad, s.Mended, s.Unsure = s.Bad+shards.Bad, s.Mended+shards.Mended, s.Unsure+shards.Lost
	s.Unread = shards.Unread
	return s
}
