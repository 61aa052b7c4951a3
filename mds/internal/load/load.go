// Package load measures the work that each directory causes, for the balancer. A request adds its
// cost to one directory. Costs decay exponentially, and are summed up the tree only on demand.
package load

import (
	"math"

	"github.com/capstan-fs/capstan/wire"
)

// Costs of a request in CPU microseconds, with the daemon and messages, as `go run ./bench ranksim`
// measures them: a rank does 10 800 lookups or 4 300 creates a second, with close and journal.
const (
	costRead   = 93
	costChange = 232
	costEntry  = 3.3 // of a listing

	idleCost = 10 // a directory with less is forgotten: one request a few half-lives ago
	epochs   = 4  // per half-life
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
	own     cost
	subtree float32 // as of round
	round   uint32
	listed  bool // in Tracker.active
	clients clientSet
}

// Host is what a Tracker needs from its rank.
type Host interface {
	HalfLifeNs() int64
	// Counter returns the counter of a cached directory, or nil.
	Counter(dir wire.Ino) *Counter
	// Parent returns the parent of a cached directory, or 0.
	Parent(dir wire.Ino) wire.Ino
}

// Tracker is the load of a rank. It reports loads as fractions of one CPU.
type Tracker struct {
	host         Host
	epoch        uint32
	epochEnd     int64
	all, changes cost
	active       []wire.Ino // twice, if a directory left the cache and came back
	summed       uint32     // counts the finished rounds
	summing      bool
	hottest      []wire.Ino
}

// New returns a tracker without load.
func New(host Host) *Tracker { return &Tracker{host: host} }

// Request describes an answered request.
type Request struct {
	Mutates bool
	Listed  int    // directory entries returned
	Client  uint64 // 0: the rank itself
	Dir     wire.Ino
	Counter *Counter // of Dir; nil: none
}

// Add counts a request.
func (t *Tracker) Add(now int64, q Request) {
	t.advance(now)
	us := costRead + costEntry*float32(q.Listed)
	if q.Mutates {
		us = costChange
		t.changes.add(t.epoch, us)
	}
	t.all.add(t.epoch, us)
	c := q.Counter
	if c == nil {
		return
	}
	if !c.listed {
		c.listed, t.active = true, append(t.active, q.Dir)
	}
	c.own.add(t.epoch, us)
	if q.Mutates && q.Client != 0 {
		c.clients.add(t.epoch, q.Client)
	}
}

func (t *Tracker) advance(now int64) {
	if now >= t.epochEnd {
		length := t.host.HalfLifeNs() / epochs
		n := (now-t.epochEnd)/length + 1
		t.epoch += uint32(min(n, 1<<20))
		t.epochEnd += n * length
		t.all = t.all.at(t.epoch)
	}
}

// share converts a sum. A steady load l sums to l times the half-life, over ln 2.
func (t *Tracker) share(us float32) float64 {
	return float64(us) * 1000 * math.Ln2 / float64(t.host.HalfLifeNs())
}

// Total returns the load of all requests, and of those that change something.
func (t *Tracker) Total(now int64) (all, changes float64) {
	t.advance(now)
	t.changes = t.changes.at(t.epoch)
	return t.share(t.all.sum), t.share(t.changes.sum)
}

// Idle reports whether a directory has had no request for several half-lives.
func (t *Tracker) Idle(c *Counter) bool { return c.own.at(t.epoch).sum < idleCost }

// Clients estimates how many clients change a directory.
func (t *Tracker) Clients(c *Counter) uint32 { return c.clients.count(t.epoch) }

// Of returns the load of a directory, and of its subtree as of the latest Sum.
func (t *Tracker) Of(c *Counter) (own, subtree float64) {
	if c.round >= t.summed {
		subtree = t.share(c.subtree)
	}
	return t.share(c.own.at(t.epoch).sum), subtree
}
