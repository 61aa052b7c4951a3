package coder

import (
	"math"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// task is the background work on one object.
type task struct {
	name    string
	action  action
	walk    *walk // that found it, if any
	placed  []placedShard
	staged  *staged            // that it confirms
	ready   func() (done bool) // logs its entries; set once everything else is done
	readyAt int64
}

// placedShard is a shard that was sent to a holder.
type placedShard struct {
	holder wire.Member
	ref    wire.ShardRef
}

// beginWalks starts those for which the tally shows work.
func (c *Coder) beginWalks() {
	now, r := c.env.Now, &c.resting
	if !c.moves.running() && c.anyMovable() && c.moves.due(now) {
		c.moves.restart()
	}
	if !c.census.listing && c.tally.waiting <= 0 {
		r.missed = false
	}
	if r.missed && now >= r.missedAt+c.restNs() && c.obstacle(c.usualConversion()) == "" && c.conversions.due(now) {
		r.missed, r.walkUpTo = false, r.missedUpTo
		c.conversions.restart()
	}
}

func (c *Coder) advanceWalks() {
	c.advance(&c.census, func(_ string, s objectState) bool {
		c.tally.add(s, +1)
		return false
	})
	c.continueRound(&c.audit.sample)
	c.continueRound(&c.audit.full)
	c.advance(&c.moves, func(name string, s objectState) bool {
		return s.blocks != nil && len(c.plan(name, s.blocks)) > 0
	})
	c.advance(&c.checks, func(_ string, s objectState) bool { return s.blocks != nil })
	c.advance(&c.conversions, func(name string, s objectState) bool {
		if s.conversion == none || c.resting.has(name) {
			return false
		}
		rested := !c.resting.walkUpTo.Less(s.Version)
		if !rested {
			c.resting.touch(name, c.env.Now, c.Log.Last())
		}
		return rested
	})
}

// source returns the function that takes the next task from the most urgent queue, or nil.
func (c *Coder) source() func() *task {
	from := func(w *walk, a action) func() *task {
		return func() *task { return &task{name: w.pop(), action: a, walk: w} }
	}
	if c.task != nil || c.env.Now < c.pause.until || !c.mayLog() {
		return nil
	}
	d, r := c.dueDamage(), c.dueRecheck()
	switch {
	case d != nil:
		return func() *task {
			d.pause.fail(c.env.Now, maxRepairPauseNs)
			return &task{name: d.name, action: move}
		}
	case r != nil:
		return func() *task {
			r.pause.fail(c.env.Now, maxRepairPauseNs)
			return &task{name: r.name, action: check}
		}
	case c.stagedDue():
		return c.takeStaged
	case len(c.moves.todo) > 0:
		return from(&c.moves, move)
	case len(c.checks.todo) > 0:
		return from(&c.checks, check)
	case c.obstacle(c.usualConversion()) != "" || c.env.Now < c.encodingPause.until:
		return nil
	case c.resting.ready(c.env.Now - c.restNs()):
		return func() *task { return &task{name: c.resting.pop(), action: encode} }
	case len(c.conversions.todo) > 0:
		return from(&c.conversions, encode)
	}
	return nil
}

// seekTurn continues the walks, and queues for a turn if there is work.
func (c *Coder) seekTurn() {
	c.advanceWalks()
	if c.source() != nil && !slices.Contains(c.Shared.waiting, c) {
		c.Shared.waiting = append(c.Shared.waiting, c)
	}
}

// urgency is lower for a PG whose repairs are more pressing.
func (c *Coder) urgency() int {
	if len(c.moves.todo) == 0 && c.dueDamage() == nil {
		return math.MaxInt16
	}
	return c.leastSpare()
}

func (c *Coder) beginTask() {
	take := c.source()
	if take == nil {
		return
	}
	t := take()
	c.task = t
	c.Shared.running++
	c.Disk.Read(sched.Coding, func() { c.Objects.Prefetch(t.name) }, func() {
		c.refresh()
		switch s := c.stateOf(t.name); {
		case t.action == move && s.blocks != nil:
			c.move(t, s.blocks)
		case t.action == confirm && t.staged.recoding != nil:
			c.confirmRecoding(t, t.staged.recoding)
		case t.action == confirm:
			c.readBack(t, t.staged, &c.movesPause)
		case t.action == check && s.blocks != nil:
			c.check(t, s.blocks)
		case t.action == check:
			c.endRecheck(t.name)
			c.finish(t)
		case t.action != encode || s.conversion == none || c.resting.has(t.name):
			c.finish(t)
		case c.obstacle(s.conversion) != "":
			c.abandon(t)
		case c.addsToKeptShards(s):
			c.heldBack = true
			c.abandon(t)
		case s.conversion == decode:
			c.decode(t, s.blocks)
		case c.isMoving(t.name, s.blocks):
			c.abandon(t)
		case s.conversion == compress:
			c.compress(t, s)
		default:
			c.encode(t, s)
		}
	})
}

// whenAllowed calls ready now and in each tick, until that has logged the task's entries or ended it.
func (c *Coder) whenAllowed(t *task, ready func() bool) {
	t.ready, t.readyAt = ready, c.env.Now
	c.commit(t)
}

func (c *Coder) commit(t *task) {
	switch {
	case !c.mayLog() || c.env.Now-t.readyAt > taskPatienceNs || !c.allReachable(t.placed):
		c.abandon(t)
	case !c.Held(t.name) && t.ready():
		c.finish(t)
	}
}

// log appends an entry of the task. From then on the object's map decides about its shards.
func (c *Coder) log(t *task, muts ...wire.ObjOp) {
	t.placed, c.pause = nil, backoff{}
	if t.walk != nil {
		t.walk.progress = true
	}
	c.Append(t.name, muts)
}

// finish ends a task, and deletes the shards that it has placed in vain.
func (c *Coder) finish(t *task) {
	c.delete(t.placed)
	c.task = nil
	c.Shared.running--
	c.seekTurn()
	c.Shared.Serve()
}

// abandon ends a task that has failed.
func (c *Coder) abandon(t *task) {
	c.retry(t)
	c.finish(t)
}

// retry sees to it that a task is done later. The tally and the damage list remember moves.
func (c *Coder) retry(t *task) {
	if t.action == encode || t.staged != nil && t.staged.recoding != nil {
		c.resting.miss(c.env.Now, c.Log.Last())
	}
}

// mayLog reports whether the PG takes entries. An outdated copy would look like the newest after them.
func (c *Coder) mayLog() bool { return !c.Set.BelowMinSize() && !c.Outdated() }
