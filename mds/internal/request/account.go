package request

import (
	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/wire"
)

// Latency is how long requests took, by operation: from when the rank took one until its answer
// was made. Waits holds those that had to wait for something.
type Latency struct {
	Ops   [wire.OpClone + 1]watch.Hist // mds.Latency exports this length
	Waits watch.Hist
}

// SlowOp is a request that took longer than it may, and whom it waited for.
type SlowOp struct {
	What, For, Stage, Owner string
	TookNs                  int64
}

// account records the duration and the load of a request that is answered.
func (p *Pipeline) account(q *Request) {
	if q.began == 0 {
		return
	}
	took := p.Env.Now - q.began
	q.began = 0
	if p.Observer != nil {
		p.Observer.Ended(q)
	}
	if !q.IsInternal() && int(q.Op) < len(p.Latency.Ops) {
		p.Latency.Ops[q.Op].Add(took)
	}
	if q.Reason != "" {
		p.Latency.Waits.Add(took)
	}
	if q.slow != nil {
		q.slow.TookNs = took
		p.slow = append(p.slow, *q.slow)
	}
	p.Env.Work(q.Listed)
	served := q.Session.ID() != 0 && !q.redirected
	work := load.Work{Mutates: q.Op.Mutates(), Answered: served, Client: q.Session.ID(), OtherDir: q.otherDir()}
	if q.Op == wire.OpRmdir && q.In != nil && q.In.IsStray() && q.In.Dir() != nil {
		work.Removed = &q.In.Dir().Load
	}
	if q.Dn != nil {
		p.charge(q.Dn.Dir(), work)
	} else {
		p.charge(chargedDir(q.In), work)
	}
}

// AccountUpdate records the load of a cap update.
func (p *Pipeline) AccountUpdate(m *wire.CapUpdate) {
	if in := p.Cache.Inode(m.Ino); in != nil && !in.IsStray() {
		p.charge(chargedDir(in), load.Work{})
	}
}

func (p *Pipeline) charge(d *cache.Dir, work load.Work) {
	if d != nil {
		work.Dir, work.Counter = d.Whole().Inode().Ino(), &d.Whole().Load
	}
	p.Load.Add(work)
}

func chargedDir(in *cache.Inode) *cache.Dir {
	switch {
	case in == nil:
		return nil
	case in.Dir() == nil && in.Primary() != nil:
		return in.Primary().Dir()
	}
	return in.Dir()
}

// otherDir returns the second directory of a rename or link, or 0.
func (q *Request) otherDir() wire.Ino {
	switch {
	case q.Op == wire.OpRename && q.NewDir != q.Ino:
		return q.NewDir
	case q.Op == wire.OpLink && q.In != nil && len(q.In.Rec.Backs) > 0:
		return q.In.Rec.Backs[0].Dir
	}
	return 0
}

// maxSlowNoted limits the requests that one FindSlow explains. The next call takes further ones.
const maxSlowNoted = 256

// FindSlow notes what blocks the requests that have waited for limitNs, since that is gone when they
// end. It returns those that have ended. An application may hold a file lock as long as it likes.
func (p *Pipeline) FindSlow(limitNs int64, name, blockers func(*Request) string) (ended []SlowOp) {
	left := maxSlowNoted
	for _, s := range p.Sessions.All() {
		for _, q := range p.Parked(s) {
			if left > 0 && q.slow == nil && p.Env.Now-q.began >= limitNs && q.Reason != WaitFileLock {
				left--
				q.slow = &SlowOp{What: name(q), For: s.Name() + " " + s.Mount(),
					Stage: q.Stage(), Owner: blockers(q)}
			}
		}
	}
	ended, p.slow = p.slow, nil
	return ended
}
