// Package snapvisit does the work that rank 0 needs done on the roots of snapshots and on clones, which
// any rank may have: it finds their paths, charges what snapshots keep, and checks quotas.
package snapvisit

import (
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/quota"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// PatienceNs is when a rank answers with the visits that have ended. Rank 0 repeats the others.
const PatienceNs = 2e9

// Visitor is that of one rank.
type Visitor struct {
	*subtree.Locator
	Log       *mdlog.Log
	Ancestors *replica.Ancestors
	Stats     *rstat.Tracker
	Quotas    *quota.Service

	deadline timer.Timer
	current  *round
}

type round struct {
	*Visitor
	open    int
	results []wire.SnapVisited
	charged journal.Pos // the answer waits for the journal up to here
}

// Begin gives up any earlier visits. It returns a function to call in each step until that reports the end.
func (v *Visitor) Begin(visits []wire.SnapVisit) func() (results []wire.SnapVisited, ended bool) {
	r := &round{Visitor: v, open: len(visits)}
	v.current = r
	v.Env.Timers.Set(&v.deadline, v.Env.Now+PatienceNs)
	for i, asked := range visits {
		x := &visit{round: r, SnapVisit: asked, result: wire.SnapVisited{Index: uint32(i)}}
		x.locate()
	}
	return func() ([]wire.SnapVisited, bool) {
		if r.open > 0 && v.current == r && !v.deadline.Due(v.Env.Now) {
			return nil, false
		}
		v.current = nil
		v.Env.Timers.Stop(&v.deadline)
		return r.results, v.Log.Durable() >= r.charged
	}
}

type visit struct {
	*round
	wire.SnapVisit
	result    wire.SnapVisited
	climbing  bool // Ino lies above the inode that was asked for
	statsRead bool // of Ino
}

func (x *visit) answer() {
	x.results = append(x.results, x.result)
	x.open--
}

// locate runs again after each wait, since the inode may have left meanwhile.
func (x *visit) locate() {
	x.Locate(x.Ino, func(p subtree.Place) {
		in := p.Inode
		switch {
		case x.current != x.round:
		case in == nil && x.climbing:
			x.result.Next = x.Ino
			x.answer()
		case in == nil && (p.Rank != wire.NoRank || p.Undecided != nil):
			x.open-- // another rank answers
		case in == nil || in.IsStray() || in.IsSystem() || !in.IsDir() && x.Task != wire.VisitLocate:
			x.result.Gone = !x.climbing
			x.answer()
		case x.Task == wire.VisitLocate:
			x.describe(in)
		case !x.Cache.DirOf(in).HasHeader():
			x.Cache.FetchHeader(in.Dir())
			in.Dir().OnRead(x.locate)
		case x.Task == wire.VisitCharge:
			x.charge(in)
		default:
			x.check(in)
		}
	})
}

// describe leads to the directory of a hard-linked file's oldest link.
func (x *visit) describe(in *cache.Inode) {
	if !in.IsDir() && len(in.Rec.Backs) > 0 {
		x.result.Next = in.Rec.Backs[0].Dir
	} else {
		x.result.Path = x.Ancestors.Path(in)
	}
	x.answer()
}

func (x *visit) charge(dir *cache.Inode) {
	if x.Subtrees.FrozenBy(dir) != nil || x.Stats.MixedFormats || !x.Env.Active() || x.Log.Draining() {
		x.open--
		return
	}
	if dir.Rec.KeptBytes() != x.KeptBytes {
		x.Stats.SetKeptBytes(dir, x.KeptBytes)
	}
	x.charged = x.Log.End()
	x.answer()
}

// check follows the quotas upward for as long as this rank has them.
func (x *visit) check(dir *cache.Inode) {
	if x.Task == wire.VisitCheck {
		x.Task, x.UID, x.GID = wire.VisitClimb, dir.Rec.UID, dir.Rec.GID
		x.result.KeptBytes = dir.Rec.KeptBytes()
	}
	x.result.UID, x.result.GID = x.UID, x.GID
	x.result.Counted = x.result.Counted || dir.Rec.IsRealm()
	if !x.statsRead && x.Quotas.LimitsBytes(dir, x.UID, x.GID) {
		x.statsRead = true
		x.Stats.Peek(x.Ino, x.locate)
		return
	}
	x.result.Exceeded = x.Quotas.Exceeded(dir, x.UID, x.GID)
	above := x.Subtrees.RealmAbove(dir)
	if x.result.Exceeded != "" || above == 0 || above == wire.RealmUnlinked {
		x.answer()
		return
	}
	x.Ino, x.climbing, x.statsRead = above, true, false
	x.locate()
}
