package rebalance

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Times, in intervals.
const (
	idleIntervals      = 600 // after which an unused subtree returns
	sweepIntervals     = 60  // between those returns, so that many share a trim of the journal
	entangledIntervals = 3   // of two-phase commits, after which a small subtree joins the other rank
)

const (
	maxSwept = 1024 // subtrees of one sweep
	// maxReturned limits the entries below a subtree that returns. A larger one would displace the cache.
	maxReturned = 10 * maxEntries
	// minCommits in an interval are worth a move.
	minCommits = 8
)

// returns undoes the placements that no longer pay. A rank proposes such a move to the leader, which
// orders it only while the balancer is on. A lost proposal is made again later.
type returns struct {
	intervals int
	crossings map[wire.Ino]*crossings // by subtree root
}

// crossings are the two-phase commits that have changed names in one subtree.
type crossings struct {
	commits map[wire.Rank]int // of this interval, by the other rank
	partner wire.Rank         // which had most of them in the last intervals
	streak  int               // the number of those intervals
}

// Crossed counts a two-phase commit with another rank that has changed an entry of dir.
func (d *Driver) Crossed(dir *cache.Inode, other wire.Rank) {
	for dir != nil && d.Subtrees.Get(dir.Ino()) == nil {
		dir = dir.Parent()
	}
	if dir == nil {
		return
	}
	c := d.returns.crossings[dir.Ino()]
	if c == nil {
		c = &crossings{commits: map[wire.Rank]int{}}
		d.returns.crossings[dir.Ino()] = c
	}
	c.commits[other]++
}

// endInterval extends or ends the streak. requests is how many the subtree has had in the interval.
// The share of commits is twice that at which the balancer leaves a directory, so that no move repeats.
func (c *crossings) endInterval(requests float64) {
	all, most, partner := 0, 0, wire.NoRank
	for rank, commits := range c.commits {
		all += commits
		if commits > most {
			most, partner = commits, rank
		}
	}
	clear(c.commits)
	switch {
	case most < minCommits, 4*most < 3*all, float64(most) <= 2*maxCrossing*requests:
		c.streak = 0
	case c.streak > 0 && partner == c.partner:
		c.streak++
	default:
		c.partner = partner
		c.streak = 1
	}
}

// returnEntangled moves a subtree to the rank that takes part in most of its two-phase commits.
func (d *Driver) returnEntangled() {
	for _, ino := range slices.Sorted(maps.Keys(d.returns.crossings)) {
		c, row, in := d.returns.crossings[ino], d.Subtrees.Get(ino), d.Cache.Inode(ino)
		if isRoot(row) && in != nil && in.Dir() != nil {
			c.endInterval(d.requestsIn(in.Dir()))
		} else {
			c.streak = 0
		}
		if c.streak > 0 && c.streak < d.patience(row, in, c.partner) {
			continue
		}
		delete(d.returns.crossings, ino)
		if c.streak > 0 && d.mayReturn(in) {
			d.propose(&wire.MoveDir{Ino: ino, To: c.partner, Why: "files are often renamed or linked between it and that rank"})
			d.send(row.Rank, &wire.StopPlacing{Dir: row.Parent})
		}
	}
}

// patience is the streak that a move needs. Of two subtrees that are entangled with each other, one
// waits longer, or they would change places.
func (d *Driver) patience(row *subtree.Row, in *cache.Inode, partner wire.Rank) int {
	intervals := entangledIntervals * int(1+entriesBelow(in)/maxEntries)
	if partner > d.Env.Rank && partner != row.Rank {
		return 3 * intervals
	}
	return intervals
}

// requestsIn estimates the requests of one interval in a subtree.
func (d *Driver) requestsIn(dir *cache.Dir) float64 {
	all, _ := d.Load.Total(d.Env.Now)
	if all == 0 {
		return 0
	}
	rate, _ := d.Load.Rates()
	return rate * float64(d.intervalNs) / 1e9 * d.Load.Of(&dir.Load).Subtree / all
}

// returnIdle gives unused subtrees back. Each row of the table is repeated in every journal segment, and
// costs time in a failover. So past jobs must not stay there.
func (d *Driver) returnIdle() {
	d.returns.intervals++
	var old []*subtree.Row
	for ino, row := range d.Subtrees.All {
		switch {
		case !isRoot(row):
		case d.unused(d.Cache.Inode(ino)):
			row.Idle++
			if row.Idle >= idleIntervals && d.returns.intervals%sweepIntervals == 0 {
				old = append(old, row)
			}
		default:
			row.Idle = 0
		}
	}
	if d.exports.running > 0 {
		return
	}
	slices.SortFunc(old, func(a, b *subtree.Row) int { return cmp.Or(b.Idle-a.Idle, cmp.Compare(a.Ino, b.Ino)) })
	for _, row := range old[:min(len(old), maxSwept)] {
		row.Idle = 0 // one that has to stay is tried again after the same time
		d.Open(row.Ino, func(in *cache.Inode) {
			if in != nil && d.unused(in) && d.mayReturn(in) {
				d.propose(&wire.MoveDir{Ino: row.Ino, To: row.Rank, Why: "nobody uses it"})
			}
		})
	}
	d.returnExcess()
}

// returnExcess gives small unused subtrees back at once if this rank has very many, even with the
// balancer off. They would fill the table of their parent's rank. It tries a few, in rotation.
func (d *Driver) returnExcess() {
	const atOnce = 16
	share := subtree.MaxRows / 2 / int(d.Env.FSMap.MaxRanks)
	if d.Subtrees.Len() <= share {
		return
	}
	roots := d.Subtrees.Roots()
	first := int(d.Env.Now/d.intervalNs) * atOnce
	for i := range min(atOnce, len(roots)-share) {
		row := roots[(first+i)%len(roots)]
		d.Open(row.Ino, func(in *cache.Inode) {
			if in == nil || row.ImportedFrag() || !d.unused(in) || entriesBelow(in) > maxEntries || !d.mayReturn(in) {
				return
			}
			d.Export(migrate.Move{Ino: row.Ino, To: row.Rank, Why: "nobody uses it"}, func(e errno.Code) {
				if e != errno.OK {
					d.Env.Infof("balancer: the unused %s stays: %s", row.Path, migrate.Explain(e))
				}
			})
		})
	}
}

func isRoot(row *subtree.Row) bool { return row.Is(record.Imported) && !row.ImportedFrag() }

func (d *Driver) unused(in *cache.Inode) bool {
	return in == nil || in.Dir() == nil || d.Load.Idle(&in.Dir().Load)
}

func (d *Driver) mayReturn(in *cache.Inode) bool {
	return entriesBelow(in) <= maxReturned && d.mustStay(in) == "" && !d.Pins.Hashed(in)
}

// propose asks the leader to order a move of this rank's. A leader before version 0.6.0 ignores it.
func (d *Driver) propose(move *wire.MoveDir) {
	if d.Env.Rank == Leader {
		d.onProposal(Leader, move)
	} else {
		d.Peers.Send(Leader, 0, move)
	}
}

func (d *Driver) onProposal(from wire.Rank, move *wire.MoveDir) {
	if _, blocked := d.loads(); blocked == "" && d.Planner.On() && uint32(move.To) < d.Env.FSMap.MaxRanks {
		d.send(from, move)
	}
}
