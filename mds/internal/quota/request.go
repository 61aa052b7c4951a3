package quota

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Wait is the reason of a request that waits for a round or for the usage.
const Wait = "the usage of a quota"

// progress is the state of an OpQuota.
type progress struct {
	arrived                 uint64 // the last id before it
	asked, hasUsage, joined bool
}

// usage counts the directory itself, as CephFS does.
func usage(dir *cache.Inode) wire.QuotaAmount {
	sums := &dir.Dir().Header
	return wire.QuotaAmount{Bytes: sums.RBytes + sums.RXattrBytes, Files: sums.RFiles + sums.RLinks + sums.RSubdirs + 1}
}

// Plan implements request.Op for OpQuota, which takes no locks.
func (s *Service) Plan(q *request.Request) (e errno.Code) {
	if q.Quota == nil {
		return errno.EINVAL
	}
	if q.In, e = q.Dir(q.Ino); e != errno.OK {
		return e
	}
	if q.In.IsStray() {
		return errno.ESTALE
	}
	p := request.State[progress](q)
	if !p.asked {
		p.asked, p.arrived = true, s.Env.LastID()
		if q.Quota.Usage {
			wake := q.Waker()
			s.ReadStats(q.Ino, func() {
				p.hasUsage = true
				wake()
			})
		}
	}
	if q.Quota.Usage && !p.hasUsage {
		return q.Park(Wait)
	}
	return q.FetchHeader(q.In)
}

// Apply implements request.Op.
func (s *Service) Apply(q *request.Request) (e errno.Code) {
	m := &wire.QuotaReply{Parent: s.Subtrees.RealmAbove(q.In), Limit: q.In.Rec.Limits()}
	if q.Quota.Usage && (!q.Masked || !m.Limit.IsZero()) {
		m.Used = usage(q.In)
	}
	if p := request.State[progress](q); q.Quota.Join && !m.Limit.IsZero() && !p.joined {
		p.joined = true
		s.join(s.account(q.In), q.Session, q.Quota.Uncounted)
	}
	if need := q.Quota.Need.Under(m.Limit); !need.IsZero() {
		if m.Grant, e = s.grant(q, need); e != errno.OK {
			return e
		}
	}
	q.DependOn(&q.In.Stamp)
	return q.Reply(&wire.Reply{Tid: q.Tid, Quota: m})
}

func (s *Service) grant(q *request.Request, need wire.QuotaAmount) (wire.QuotaAmount, errno.Code) {
	a, arrived := s.account(q.In), request.State[progress](q).arrived
	for a.phase == read || a.phase == granting {
		if a.phase == read {
			s.Env.Work(len(a.holders))
			a.begin(q.In.Rec.Limits(), usage(q.In))
		}
		a.phase, a.deadline = granting, s.Env.Now+idleNs
		switch allowance, v := a.grant(q.Session.ID(), need, a.seq > arrived); v {
		case granted:
			return allowance, errno.OK
		case exceeded:
			return allowance, errno.EDQUOT
		case uncertain:
			return allowance, errno.EAGAIN
		}
		switch p := &a.probe; {
		case a.free.Covers(need): // a round is likely to grant it
		case p.done <= arrived:
			p.waiters.Wait(q.Waker())
			s.startProbe(a)
			return wire.QuotaAmount{}, q.Park(Wait)
		case !p.late && !q.In.Rec.Limits().Minus(usage(q.In)).Minus(p.unlinked).Covers(need):
			return wire.QuotaAmount{}, errno.EDQUOT
		}
		s.recall(a)
	}
	a.waiters.Wait(q.Waker())
	return wire.QuotaAmount{}, q.Park(Wait)
}

// Blockers names whom a request with the reason Wait waits for.
func (s *Service) Blockers(q *request.Request) (list []waits.Blocker) {
	if q.Reason != Wait {
		return nil
	}
	if a := s.accounts[q.Ino]; a != nil && !q.Quota.Usage {
		for _, id := range a.awaited() {
			if c := s.Sessions.Get(id); c != nil {
				list = append(list, waits.Blocker{Kind: "client", Client: c.Instance.String(), Host: c.Mount(),
					Ino: q.Ino.String(), DeadlineMs: (a.deadline - s.Env.Now) / 1e6,
					Text: c.Instance.String() + " to write back and return its quota allowance"})
			}
		}
	}
	if list == nil {
		return waits.Rank(s.Env.Rank, "to collect the recursive statistics of ino %v", q.Ino)
	}
	return list
}
