// Package coder is the primary's side of erasure coding in one PG (docs/internals/erasure.md). It
// fetches coded bytes for clients' operations and stores their whole objects (direct.go). In the
// background it encodes, decodes, checks, rebuilds and moves shards. Compression is a step of encoding
// (compress.go), and frames.go undoes it. audit.go finds the shards that a restarted holder has lost.
//
//	writes ──▶ resting ──┐                     ┌─ encode: read, put all shards, log the map
//	tally ───▶ walks ────┼──▶ one task at ──▶ ─┼─ decode: gather, log the blocks
//	reads ───▶ damage ───┘    a time           └─ move:   gather, put some shards, read them back, log the map
//
// Its only durable state is the block maps of the objects, their marks of attempts to compress, and the
// record of rewind.go. Start at work.go.
package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// Deps is what a Coder uses.
type Deps struct {
	Set     *acting.Set
	Log     *pglog.Log
	Objects *object.Collection
	Disk    *sched.Lane
	Shared  *Shared

	Busy    func(name string) bool // the object has uncommitted entries
	Held    func(name string) bool // its writes must wait
	Quiet   func(name string) bool // no operation is at work on it or on its layers
	Repair  func(name string) bool // begins to replace a damaged local copy
	HasRoom func(bytes uint64) bool
	Append  func(name string, muts []wire.ObjOp) // logs an entry

	NextVersion func() wire.Version // of the next entry
	KeepsBefore func() uint64       // shards of earlier intervals are no garbage yet (R13)
	Outdated    func() bool         // the PG waits for the operator's choice among its copies
}

// Coder serves one PG. It does nothing unless this OSD is the active primary.
type Coder struct {
	Deps
	rules rules
	env   *env.Env

	exchanges []*exchange
	dropped   []droppedShard
	lastID    wire.Version
	task      *task
	direct    []*DirectWrite // see maxDirectBytes
	staged    []*staged      // oldest first
	pause     backoff        // after holders have refused shards, or have not answered

	// The work that can wait has pauses of its own, so that a full holder delays no rebuild.
	movesPause, encodingPause backoff
	fullHolder                wire.OSDID // that has refused such work last
	heldBack                  bool       // addsToKeptShards has put off a conversion since the outlook changed

	instances map[wire.OSDID]wire.Instance // of the holders of the present series (witnesses.go)
	checked   clustermap.Rewind            // as stored under CheckedKey (rewind.go)

	epoch   wire.Epoch   // for which wanted was computed
	wanted  []wire.OSDID // the PG's holders
	outlook string       // see refresh

	knowledge
}

// knowledge is what a primary has found out about its objects. It outlasts an interval if the
// primary and the PG's share of the objects stay the same.
type knowledge struct {
	basis   basis
	tally   tally
	resting resting
	damage  []*damage
	scrub   Scrubbed
	audit   audit

	lost     []string // see seekLost
	rechecks []*recheck

	census, moves, checks, conversions, search walk
}

// basis is what the tally depends on.
type basis struct {
	coding   clustermap.Coding
	replicas int
	pgNum    uint32
}

// New returns the coder of a PG.
func New(e *env.Env, d Deps) *Coder {
	c := &Coder{Deps: d, env: e, instances: map[wire.OSDID]wire.Instance{}}
	c.rules = newRules(c)
	return c
}

// NewInterval is called after the set has adopted one, and the PG's jobs were cancelled.
func (c *Coder) NewInterval() {
	for len(c.direct) > 0 {
		c.direct[0].Cancel()
	}
	for len(c.exchanges) > 0 {
		c.exchanges[0].close()
	}
	if t := c.task; t != nil {
		c.task = nil
		c.Shared.running--
		c.retry(t)
	}
	c.dropStaged(func(*staged) bool { return true }) // another primary may call them garbage
	c.Shared.withdraw(c)
	c.dropped = nil // the holders' sweeps find them
	for _, w := range []*walk{&c.census, &c.moves, &c.checks, &c.conversions, &c.search, &c.audit.sample.walk, &c.audit.full.walk} {
		w.reading = false
	}
	if c.Set.Role != acting.Primary {
		c.knowledge = knowledge{}
	}
}

// refresh takes in a new map. It reports whether the pool uses coding.
func (c *Coder) refresh() bool {
	m := c.env.Map
	if c.epoch == m.Epoch && c.basis.coding.Used() {
		return true
	}
	pool := c.Set.Pool()
	if !pool.Coding.Used() {
		return false
	}
	c.epoch, c.wanted = m.Epoch, m.Holders(c.Set.PG)
	c.noteRestarts()
	c.noteRewind()
	if b := (basis{pool.Coding, pool.Size, pool.PGNum}); b != c.basis {
		if b.pgNum != c.basis.pgNum {
			c.damage = slices.DeleteFunc(c.damage, func(d *damage) bool { return !c.owns(d.name) })
		}
		c.basis, c.tally = b, tally{}
		c.census.restart()
		c.resting.miss(c.env.Now, c.Log.Last())
	}
	if outlook := c.describeHolders(); outlook != c.outlook { // what failed may succeed now
		c.outlook, c.pause = outlook, backoff{}
		c.movesPause, c.encodingPause = backoff{}, backoff{}
		c.heldBack = false
		c.moves.pause, c.conversions.pause, c.search.pause = backoff{}, backoff{}, backoff{}
		for _, d := range c.damage {
			d.pause = backoff{}
		}
		for _, r := range c.rechecks {
			r.pause = backoff{}
		}
	}
	return true
}

func (c *Coder) owns(name string) bool {
	return c.env.Map.PGOf(wire.ObjectID{Pool: c.Set.PG.Pool, Name: name}) == c.Set.PG
}

// Tick drives timeouts and background work.
func (c *Coder) Tick() {
	for _, x := range slices.Clone(c.exchanges) {
		x.tick()
	}
	if !c.refresh() {
		return
	}
	c.deleteDropped()
	if c.task != nil && c.task.ready != nil {
		c.commit(c.task)
	}
	c.auditTick()
	c.beginWalks()
	c.seekLost()
	c.seekTurn()
}

// Before is what the coder needs to know of an object before an entry changes it.
type Before struct {
	tracked bool
	state   objectState
}

// Changing is called before an entry changes an object.
func (c *Coder) Changing(name string) Before {
	if !c.refresh() {
		return Before{}
	}
	return Before{true, c.stateOf(name)}
}

// Changed is called after that entry was submitted.
func (c *Coder) Changed(name string, before Before) {
	if !before.tracked {
		return
	}
	after := c.stateOf(name)
	if c.census.passed(name) {
		c.tally.add(before.state, -1)
		c.tally.add(after, +1)
	}
	c.noteDropped(name, before.state.blocks, after.blocks)
	c.updateDamage(name, after.blocks)
	if after.conversion != none { // also after a task, since the profile may have changed during it
		c.resting.touch(name, c.env.Now, c.Log.Last())
	}
}

// objectState is what the coder sees of one object.
type objectState struct {
	object.Stat
	blocks     *blockmap.Map // nil: it is replicated
	conversion action        // that is due once it has rested
	waiting    uint64        // bytes that this concerns
	broken     bool          // its block map cannot be decoded

	data   uint64 // its local and coded blocks
	stale  bool   // its generation is to be replaced, whether or not that can be compressed
	saving uint64 // by compression
}

func (c *Coder) stateOf(name string) (s objectState) {
	s.Stat, _ = c.Objects.Stat(name)
	m, err := c.Objects.BlockMap(name)
	s.blocks, s.broken = m, err != nil
	if !s.broken {
		c.decide(name, &s)
		s.saving = c.compressionSaving(m)
	}
	return s
}

// backoff spaces out attempts that keep failing.
type backoff struct {
	until, span int64
	refused     bool // a holder had no room
}

func (b *backoff) fail(now, limitNs int64) {
	b.span = min(max(2*b.span, second), limitNs)
	b.until = now + b.span
}

const second = int64(1e9)
