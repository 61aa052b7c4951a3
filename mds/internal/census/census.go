// Package census turns the counting of owners on and off in existing trees, in the background
// (docs/internals/quotas.md).
//
// It stores nothing. The statistics show where work is left: a table that counts fewer inodes than its
// directory has. So a pass descends only there, and the next pass makes up for whatever a migration, a
// failover, a lost message or a full stack has dropped.
package census

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	passNs    = 1e9     // between looks at the roots
	maxVisits = 4       // at a time
	maxStack  = 1 << 18 // inodes that wait for a visit
)

// Deps are the components that a Census uses.
type Deps struct {
	*subtree.Locator
	Log   *mdlog.Log
	Peers *output.Peers
	Stats *rstat.Tracker
}

// Census has the work of one rank.
type Census struct {
	Deps
	roots   map[wire.Ino]bool // directories with accounting that are cached, or (true) not fully counted
	timer   timer.Timer
	stack   []job
	stacked map[job]bool
	visits  int
	started bool
}

// parent is what a job knows of the directory above its inode, which may be another rank's.
type parent uint8

const (
	unknown parent = iota
	counts
	doesNotCount
)

func parentThat(isCounting bool) parent {
	if isCounting {
		return counts
	}
	return doesNotCount
}

type job struct {
	ino      wire.Ino
	parent   parent
	forwards bool // it goes to the inode's rank if that is another
}

// New returns an idle census.
func New(deps Deps) *Census {
	return &Census{Deps: deps, roots: map[wire.Ino]bool{}, stacked: map[job]bool{}}
}

// Watch takes an inode that may be the root of a counted tree.
func (c *Census) Watch(in *cache.Inode) {
	if in.Rec.HasAccounting() {
		c.roots[in.Ino()] = true
		c.Env.Timers.Advance(&c.timer, c.Env.Now+passNs)
	}
}

// Review takes a directory with a header, and corrects its mode soon if that is outdated.
func (c *Census) Review(dir *cache.Inode) {
	c.Watch(dir)
	if wantedMode(dir, unknown) != dir.Dir().Header.OwnerMode {
		c.push(job{ino: dir.Ino()})
	}
}

// OnMessage takes the part of another rank's pass that lies here.
func (c *Census) OnMessage(m *wire.CountOwners) { c.push(job{ino: m.Ino, parent: parentThat(m.On)}) }

func (c *Census) push(j job) {
	if len(c.stack) < maxStack && !c.stacked[j] {
		c.stack, c.stacked[j] = append(c.stack, j), true
		c.Env.StepSoon()
	}
}

// Roots lists the cached roots of counted trees.
func (c *Census) Roots() (list []*cache.Inode) {
	for _, ino := range slices.Sorted(maps.Keys(c.roots)) {
		if in := c.Cache.Inode(ino); in != nil && in.Dir() != nil && in.Dir().Counts() && !in.IsStray() {
			list = append(list, in)
		}
	}
	return list
}

// Run starts the visits that are due. It leaves the journal to clients when that is short of room.
func (c *Census) Run() {
	if !c.started && c.Env.Active() { // a standby's cache has roots that Watch has not seen
		c.started = true
		for _, in := range c.Cache.All {
			c.Watch(in)
		}
	}
	if c.timer.Due(c.Env.Now) {
		c.Env.Timers.Stop(&c.timer)
		if len(c.stack)+c.visits == 0 && c.mayJournal() {
			c.beginPass()
		}
	}
	if len(c.roots)+len(c.stack) == 0 {
		return
	}
	c.Env.Timers.Advance(&c.timer, c.Env.Now+passNs)
	for turn := c.Env.Turn(); len(c.stack) > 0 && c.visits < maxVisits && c.mayJournal() && c.hasRoom() && turn.Next(); {
		j := c.stack[len(c.stack)-1]
		c.stack = c.stack[:len(c.stack)-1]
		delete(c.stacked, j)
		c.begin(j)
	}
}

func (c *Census) mayJournal() bool { return c.Env.Active() && c.Log.Writable() && !c.Log.Draining() }

func (c *Census) hasRoom() bool {
	return !c.Log.Full() && !c.Log.OverBudget(mdlog.UpdateEighths) && c.Log.Segments() <= 2*c.Log.Limits().Segments
}

func (c *Census) beginPass() {
	c.Env.Work(len(c.roots))
	for _, ino := range slices.Sorted(maps.Keys(c.roots)) {
		if c.roots[ino] || c.Cache.Inode(ino) != nil {
			c.push(job{ino: ino})
		} else {
			delete(c.roots, ino)
		}
	}
}

// wantedMode returns the mode that a directory with a header should have.
func wantedMode(dir *cache.Inode, above parent) owners.Mode {
	h := &dir.Dir().Header
	if up := dir.Container(); up != nil && !up.IsSystem() && up.Dir().HasHeader() {
		above = parentThat(up.Dir().Counts())
	} else if above == unknown {
		above = parentThat(h.OwnerMode == owners.Inner)
	}
	switch {
	case above != counts && !dir.Rec.HasAccounting():
		return owners.Off
	case h.OwnerMode == owners.TooMany, h.OwnerMode.Counts() && len(h.Owners) > owners.MaxBytes:
		return owners.TooMany
	case above == counts:
		return owners.Inner
	}
	return owners.Top
}
