package mdsim

import (
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// follower is a daemon's standby replay, as in mds/server.
type follower struct {
	rank wire.Rank
	core *mds.Standby
	turn int // of the loop that may use core
}

// follow follows a rank from now on, or none for NoRank.
func (d *daemon) follow(rank wire.Rank) {
	if d.making || d.follower != nil && d.follower.rank == rank {
		return
	}
	d.follower = nil
	if rank == wire.NoRank {
		return
	}
	f := &follower{rank: rank, core: mds.NewStandby(mds.Config{Rank: rank, MetaPool: metaPool, CacheBytes: d.w.cache / 4})}
	d.follower = f
	var poll func()
	poll = func() {
		d.catchUp(f, 0, 0, func() { d.w.after(d.w.between(ms, 100*ms), func() { d.do(poll) }) })
	}
	poll()
}

// catchUp reads to the end of the journal and calls then, unless another loop has taken over.
func (d *daemon) catchUp(f *follower, turn int, barrier wire.Epoch, then func()) {
	current := func() bool { return d.up && d.follower == f && f.turn == turn }
	if !current() {
		return
	}
	obj, ops := f.core.Next()
	d.submit(mds.ObjectOp{Obj: obj, Barrier: barrier, Ops: ops}, func(errno uint32, res []wire.ObjResult) {
		if !current() {
			return
		}
		switch caughtUp, err := f.core.Done(errno, res); {
		case err != nil:
			d.w.fail("mds.%s cannot follow rank %d: %v", d.name, f.rank, err)
		case caughtUp:
			then()
		default:
			d.catchUp(f, turn, barrier, then)
		}
	})
}

// takeOver starts the core of the assigned rank, with the follower's cache if it is that rank's.
func (d *daemon) takeOver(ranges []uint64) {
	f, in := d.follower, d.fsmap.Ranks[d.rank]
	if f == nil || f.rank != d.rank {
		d.follower = nil
		d.make(ranges, mds.New)
		return
	}
	f.turn++
	d.catchUp(f, f.turn, max(in.FencedAt, d.osdmap.Epoch), func() {
		d.follower = nil
		d.w.res.Warm++
		d.make(ranges, f.core.Promote)
	})
}
