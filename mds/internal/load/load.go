// Package load measures the work that each directory causes, for the balancer. The daemon says how long
// it was busy, and how long each step took. A step's time goes to the directories that it has served,
// and they share the busy time in that proportion. Costs decay exponentially, and are summed up the
// tree only on demand.
package load

import (
	"math"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

const (
	idleCost = 2 // a directory with less is forgotten: one request a few half-lives ago
	epochs   = 4 // per half-life

	// nominalCost stands for the time of a message where nothing measures it, as in a simulation.
	nominalCost = 150
	// maxOverhead is the most time that requests are taken to cause, as a multiple of their own steps.
	// That covers their journal writes and flushes, but not what an idle rank does.
	maxOverhead = 4
)

// remaining is the part of a cost that is left after so many epochs.
var remaining = func() (f [64]float32) {
	for i := range f {
		f[i] = float32(math.Exp2(-float64(i) / epochs))
	}
	return f
}()

// cost is a decaying sum of microseconds.
type cost struct {
	sum   float32
	epoch uint32
}

func (c cost) at(epoch uint32) cost {
	if n := epoch - c.epoch; n < uint32(len(remaining)) {
		return cost{c.sum * remaining[n], epoch}
	}
	return cost{0, epoch}
}

func (c *cost) add(epoch uint32, us float32) {
	*c = c.at(epoch)
	c.sum += us
}

// Counter is the load of one directory. It lives and ends with the cached directory.
type Counter struct {
	own, changes cost
	crossing     cost   // of renames and links between its subtree and the outside
	subtree      totals // as of round
	round        uint32
	listed       bool // in Tracker.active
	clients      clientSet
	writer       writer // the last one
}

// totals are those of a subtree.
type totals struct {
	all, changes float32
	writer       writer
}

func (t *totals) add(other totals) {
	t.all += other.all
	t.changes += other.changes
	t.writer = t.writer.and(other.writer)
}

// Host is what a Tracker needs from its rank.
type Host interface {
	HalfLifeNs() int64
	// Counter returns the counter of a cached directory, or nil.
	Counter(dir wire.Ino) *Counter
	// Parent returns the parent of a cached directory, or 0.
	Parent(dir wire.Ino) wire.Ino
}

// Tracker is the load of a rank. It reports loads as fractions of the time that the rank can work.
type Tracker struct {
	// MaxHottest limits the result of Hottest.
	MaxHottest int

	host     Host
	now      int64
	epoch    uint32
	epochEnd int64

	served            []Work // in the current step
	busy, steps       cost
	charged, changes  cost // the part of steps that served clients
	requests, updates cost // counts

	active  []wire.Ino // twice, if a directory left the cache and came back
	summed  uint32     // counts the finished rounds
	summing bool
	hottest []wire.Ino
}

// New returns a tracker without load.
func New(host Host) *Tracker { return &Tracker{host: host, MaxHottest: wire.MaxLoadDirs} }

// Work is a request or another message that a step has served.
type Work struct {
	Mutates  bool
	Answered bool   // it is a client's request, and has ended here
	Client   uint64 // 0: the rank itself
	Dir      wire.Ino
	Counter  *Counter // of Dir; nil: none
	OtherDir wire.Ino // of a rename or link
	Removed  *Counter // of a subdirectory that it has removed, whose load Dir inherits
}

// Add notes work of the current step.
func (t *Tracker) Add(w Work) { t.served = append(t.served, w) }

// EndStep charges the time of the last step. busyNs is the daemon's busy time that it has not passed
// on before. A stepNs of 0 says that neither is measured.
func (t *Tracker) EndStep(now, stepNs, busyNs int64) {
	step, busy := float32(stepNs)/1e3, float32(busyNs)/1e3
	if stepNs == 0 {
		step = nominalCost * float32(len(t.served))
		busy = step
	}
	t.steps.add(t.epoch, step)
	t.busy.add(t.epoch, busy)
	for i := range t.served {
		t.charge(&t.served[i], step/float32(len(t.served)))
	}
	clear(t.served)
	t.served = t.served[:0]
	t.advance(now)
}

func (t *Tracker) charge(w *Work, us float32) {
	t.charged.add(t.epoch, us)
	if w.Answered {
		t.requests.add(t.epoch, 1)
	}
	if w.Mutates {
		t.changes.add(t.epoch, us)
	}
	if w.Answered && w.Mutates {
		t.updates.add(t.epoch, 1)
	}
	c := w.Counter
	if c == nil {
		return
	}
	if !c.listed {
		c.listed, t.active = true, append(t.active, w.Dir)
	}
	c.own.add(t.epoch, us)
	if w.Mutates && w.Client != 0 {
		c.changes.add(t.epoch, us)
		c.clients.add(t.epoch, w.Client)
		c.writer = writerOf(w.Client)
	}
	if gone := w.Removed; gone != nil {
		c.own.add(t.epoch, t.sum(gone.own))
		c.changes.add(t.epoch, t.sum(gone.changes))
		gone.own, gone.changes = cost{}, cost{}
	}
	if w.OtherDir != 0 && w.OtherDir != w.Dir {
		t.chargeCrossing(w.Dir, w.OtherDir, us)
	}
}

// crossingLevels limits the ancestors that chargeCrossing visits.
const crossingLevels = 12

// chargeCrossing charges the subtrees that contain only one of two directories.
func (t *Tracker) chargeCrossing(a, b wire.Ino, us float32) {
	var paths [2][crossingLevels]wire.Ino
	for i, dir := range [2]wire.Ino{a, b} {
		for level := 0; level < crossingLevels && inTree(dir); level++ {
			paths[i][level] = dir
			dir = t.host.Parent(dir)
		}
	}
	for i := range paths {
		for _, dir := range paths[i] {
			if dir == 0 || slices.Contains(paths[1-i][:], dir) {
				break
			}
			if c := t.host.Counter(dir); c != nil {
				c.crossing.add(t.epoch, us)
			}
		}
	}
}

func (t *Tracker) advance(now int64) {
	t.now = now
	if now >= t.epochEnd {
		length := t.host.HalfLifeNs() / epochs
		n := (now-t.epochEnd)/length + 1
		t.epoch += uint32(min(n, 1<<20))
		t.epochEnd += n * length
	}
}

func (t *Tracker) sum(c cost) float32 { return c.at(t.epoch).sum }

// perSecond converts a sum to the steady rate that leads to it.
func (t *Tracker) perSecond(c cost) float64 {
	length := float64(t.host.HalfLifeNs() / epochs)
	window := length/float64(1-remaining[1]) - min(length, float64(t.epochEnd-t.now))
	return float64(t.sum(c)) * 1e9 / window
}

// share converts the time of steps to a load.
func (t *Tracker) share(us float32) float64 {
	whole := max(t.sum(t.charged), t.sum(t.steps)/maxOverhead)
	if whole == 0 {
		return 0
	}
	return min(t.perSecond(t.busy)/1e6, 1) * float64(us/whole)
}

// Total returns the load of all requests, and of those that change something.
func (t *Tracker) Total(now int64) (all, changes float64) {
	t.advance(now)
	return t.share(t.sum(t.charged)), t.share(t.sum(t.changes))
}

// Rates returns the requests a second, and those of them that change something.
func (t *Tracker) Rates() (all, changes float64) {
	return t.perSecond(t.requests), t.perSecond(t.updates)
}

// RequestNs returns the rank's busy time for each request, or 0 if it has had none.
func (t *Tracker) RequestNs(now int64) int64 {
	busy, _ := t.Total(now)
	if rate := t.perSecond(t.requests); rate > 0 {
		return int64(1e9 * min(busy/rate, 1))
	}
	return 0
}

func (t *Tracker) idle(c *Counter) bool { return t.sum(c.own) < idleCost }

// Idle reports whether a subtree has had no request for several half-lives.
func (t *Tracker) Idle(c *Counter) bool { return t.idle(c) && (c.round == 0 || c.round < t.summed) }

// Clients estimates how many clients change a directory.
func (t *Tracker) Clients(c *Counter) uint32 { return c.clients.count(t.epoch) }

// Use is the load of a directory. That of its subtree is as of the latest Sum.
type Use struct {
	Own, Subtree   float64
	Changes        float64 // the part of Subtree that changes something
	Crossing       float64 // of renames and links into the subtree or out of it
	SeveralWriters bool
}

// Of returns the load of a directory.
func (t *Tracker) Of(c *Counter) Use {
	u := Use{Own: t.share(t.sum(c.own)), Crossing: t.share(t.sum(c.crossing))}
	if c.round >= t.summed {
		u.Subtree = t.share(c.subtree.all)
		u.Changes = t.share(c.subtree.changes)
		u.SeveralWriters = c.subtree.writer == severalWriters
	}
	return u
}
