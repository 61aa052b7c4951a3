package rebalance

import (
	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/newdirs"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// placingIntervals is how long a rank goes on placing after it was busy. Placement itself makes it idle.
	placingIntervals = 30
	// placementNs limits the wait before the freeze, which has its own budget.
	placementNs = 1e9
	// maxPlacedRows leaves room in the subtree table for the balancer and for pins.
	maxPlacedRows = subtree.MaxRows / 4 * 3
)

// placements are the moves of new directories.
type placements struct {
	policy    *newdirs.Policy
	running   map[wire.Ino]bool
	count     uint64
	busyUntil map[wire.Rank]int64 // at the leader
}

// considered is the state of a request, which waits for one placement at most.
type considered struct{ done bool }

// invitePlacements sends all loads to the ranks that have recently been busy.
func (d *Driver) invitePlacements(ranks []balancer.Rank) {
	all := make([]uint64, len(ranks))
	for i, r := range ranks {
		all[i] = millionths(r.Load)
	}
	for _, r := range ranks {
		if r.Measured && r.Load >= 2*d.minLoad {
			d.placements.busyUntil[r.Rank] = d.Env.Now + placingIntervals*d.intervalNs
		}
		if d.Env.Now < d.placements.busyUntil[r.Rank] {
			d.send(r.Rank, &wire.RankLoad{All: all})
		}
	}
}

func (d *Driver) onInvitation(all []uint64) {
	loads := make([]float64, len(all))
	for i, load := range all {
		loads[i] = float64(load) / 1e6
	}
	d.placements.policy.SetLoads(loads)
	if d.OnLoads != nil {
		d.OnLoads(loads)
	}
}

// BeforeFilling precedes a request that may give dir its first entry. It parks the request if the
// directory goes to another rank first.
func (d *Driver) BeforeFilling(q *request.Request, dir *cache.Inode) errno.Code {
	p, ino := &d.placements, dir.Ino()
	if !dir.NeverFilled() || q.Acknowledged() || !d.Env.Several() {
		return errno.OK
	}
	state := request.State[considered](q)
	again := state.done
	state.done = true
	if p.running[ino] {
		return q.AwaitExport(d.Subtrees.Export(ino))
	}
	if again || !d.mayPlace(dir) {
		return errno.OK
	}
	to := p.policy.Choose(q.Session.ID(), dir.Parent().Ino())
	if to == d.Env.Rank {
		return errno.OK
	}
	d.place(ino, to)
	q.Wake() // it runs again behind the move, and then waits for that
	return q.Park(request.WaitExport)
}

// mayPlace is false where pins or fragments choose the rank, and in what only one client knows.
func (d *Driver) mayPlace(dir *cache.Inode) bool {
	parent := dir.Parent()
	switch {
	case parent == nil || parent.IsSystem() || parent.Caps.Len() < 2 || issuer.Delegate(dir) != nil:
		return false
	case parent.Dir().ForeignFrags() > 0 || d.Subtrees.FragRow(parent) != nil:
		return false
	case d.Subtrees.Exporting(dir) || d.Subtrees.FragExporting(parent.Dir()):
		return false
	case d.Subtrees.Len() >= maxPlacedRows || len(d.placements.running) >= MaxExports || d.Log.Full():
		return false
	}
	return d.mustStay(dir) == "" && !d.Pins.Hashed(dir)
}

func (d *Driver) place(ino wire.Ino, to wire.Rank) {
	p := &d.placements
	p.running[ino] = true
	options := migrate.Options{Balancing: true, Deadline: d.Env.Now + placementNs}
	d.Migrator.Start(migrate.Move{Ino: ino, To: to, Why: "it is new, and its rank is busy", Options: options}, func(e errno.Code) {
		delete(p.running, ino)
		if e == errno.OK {
			p.count++
			return
		}
		p.policy.Failed(to)
		d.Env.Infof("balancer: the new directory %v does not go to rank %d: %s", ino, to, migrate.Explain(e))
	})
}

// Counts returns the totals of the planner, with this rank's placements.
func (d *Driver) Counts() balancer.Counts {
	counts := d.Planner.Counts()
	counts.Placed = d.placements.count
	return counts
}
