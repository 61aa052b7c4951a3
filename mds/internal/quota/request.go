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
	switch m := q.Quota; {
	case m == nil, m.Owner != wire.Everyone && !m.Owner.IsUserOrGroup(), m.Report != nil && len(m.Report.Only) > wire.MaxOwnerRows:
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
	rules := policyOf(&q.In.Rec)
	t := s.termsOf(q.In, rules, q.Quota.Owner)
	m := &wire.QuotaReply{Parent: s.Subtrees.RealmAbove(q.In), Limit: t.limit(),
		Policy: wire.OwnerPolicy{Counted: q.In.Rec.HasAccounting(), Users: rules.Users > 0, Groups: rules.Groups > 0}}
	if query := q.Quota.Report; query != nil && m.Policy.Counted {
		if q.Masked && len(query.Only) == 0 {
			return errno.EACCES
		}
		m.Report = report(q.In, rules, query)
	}
	if e := s.check(q.In, rules.err); e != errno.OK {
		return e
	}
	if q.Quota.Usage && (!q.Masked || !m.Limit.IsZero()) {
		m.Used = t.Used
	}
	if p := request.State[progress](q); q.Quota.Join && !m.Limit.IsZero() && !p.joined {
		p.joined = true
		s.join(s.account(q.In, t.Owner), q.Session, q.Quota.Uncounted)
	}
	if need := q.Quota.Need.Under(m.Limit); !need.IsZero() {
		if m.Grant, e = s.grant(q, rules, need); e != errno.OK {
			return e
		}
	}
	q.DependOn(&q.In.Stamp)
	return q.Reply(&wire.Reply{Tid: q.Tid, Quota: m})
}

func (s *Service) grant(q *request.Request, rules *policy, need wire.QuotaAmount) (wire.QuotaAmount, errno.Code) {
	a, arrived := s.account(q.In, q.Quota.Owner), request.State[progress](q).arrived
	a.idle = false
	for a.phase == read || a.phase == granting {
		t := s.termsOf(q.In, rules, a.owner)
		if a.phase == read {
			s.Env.Work(len(a.holders))
			a.begin(t.limit(), t.Used)
			a.terms, a.budget = t, t.capBudget(a.budget)
		} else if t.limit() != a.terms.limit() { // a grace period has ended
			s.recall(a)
			continue
		}
		a.phase, a.deadline = granting, s.Env.Now+t.roundNs()
		switch allowance, v := a.grant(q.Session.ID(), need, a.seq > arrived); v {
		case granted:
			a.unverified = a.unverified.Plus(allowance)
			e := s.noteGrace(q.In, rules, &t, need)
			if !t.OverSince.IsZero() {
				a.deadline = s.Env.Now + t.roundNs()
				s.Env.Timers.Advance(&s.timer, a.deadline)
			}
			return allowance, e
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
		case !p.late && !t.limit().Minus(t.Used).Minus(p.unlinked).Covers(need):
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
	if a := s.accounts[key{q.Ino, q.Quota.Owner}]; a != nil && !q.Quota.Usage {
		for _, id := range a.firstAwaited(waits.MaxNamed) {
			if c := s.Sessions.Get(id); c != nil {
				list = append(list, waits.Blocker{Kind: "client", Client: c.Instance.String(), Host: c.Mount(),
					Ino: q.Ino.String(), DeadlineMs: (a.deadline - s.Env.Now) / 1e6,
					Text: c.Instance.String() + " to write back and return its quota allowance"})
			}
		}
		if a.recalled > waits.MaxNamed {
			list = append(list, waits.More(a.recalled-waits.MaxNamed, "clients"))
		}
	}
	if list == nil {
		return waits.Rank(s.Env.Rank, "to collect the recursive statistics of ino %v", q.Ino)
	}
	return list
}
