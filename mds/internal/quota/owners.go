package quota

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// PolicyXattr returns the value of one of the xattrs that SetPolicy sets, or "".
func (s *Service) PolicyXattr(dir *cache.Inode, name string) string {
	switch p := policyOf(&dir.Rec); {
	case !dir.Rec.HasAccounting() || name == wire.QuotaLimitsXattr:
		return ""
	case name == wire.QuotaAccountingXattr:
		return "1"
	case s.check(dir, p.err) != errno.OK:
		return ""
	default:
		return strconv.FormatUint(p.GraceSec, 10)
	}
}

// SetPolicy is the operation that turns accounting on or off, or sets the grace period or limits.
func (s *Service) SetPolicy() request.Op { return request.Steps(planLimit, s.applyPolicy) }

func (s *Service) applyPolicy(q *request.Request) errno.Code {
	q.DependOn(&q.In.Stamp)
	switch {
	case q.Session.Features&wire.ClientOwners == 0: // such a mount has not checked the caller
		return errno.EPERM
	case s.Stats.MixedFormats && !q.Replayed && !q.In.Rec.HasAccounting():
		return errno.EOPNOTSUPP
	}
	if e := s.editPolicy(q); e != errno.OK {
		return e
	}
	entry := s.Updates.Begin()
	entry.AddInode(q.In)
	q.Commit(entry, q.Ino)
	s.Census.Review(q.In)
	p := policyOf(&q.In.Rec)
	s.Env.Work(len(s.accounts))
	for _, key := range s.sortedAccounts() {
		if a := s.accounts[key]; key.dir == q.Ino {
			if t := s.termsOf(q.In, p, key.owner); t.Hard != a.terms.Hard || t.Soft != a.terms.Soft || t.graceSec != a.terms.graceSec {
				s.recall(a)
			}
		}
	}
	s.notify()
	return q.ReplyInode(q.In)
}

func (s *Service) editPolicy(q *request.Request) errno.Code {
	rec, text := &q.In.Rec, strings.TrimRight(string(q.Xval), "\x00 \t\r\n")
	p, isSwitch := policyOf(rec), q.Xname == wire.QuotaAccountingXattr
	switch {
	case isSwitch && (q.Op == wire.OpRmxattr || text == "0"):
		rec.Xattrs = slices.DeleteFunc(slices.Clone(rec.Xattrs), func(kv wire.KV) bool {
			return strings.HasPrefix(kv.Key, record.AccountingXattr)
		})
		return errno.OK
	case isSwitch && text == "1":
	case isSwitch, q.Op == wire.OpRmxattr:
		return errno.EINVAL
	case q.Xname == wire.QuotaGraceXattr:
		grace, err := units.Duration(text)
		if err != nil || grace < time.Second {
			return errno.EINVAL
		}
		p.GraceSec = uint64(grace / time.Second)
	default:
		if e := p.setLimits(q.Xval); e != errno.OK {
			return e
		}
	}
	return s.check(q.In, p.store(rec))
}

func (s *Service) check(dir *cache.Inode, err error) errno.Code {
	if err == nil {
		return errno.OK
	}
	s.Env.Errorf("the user and group limits of %v cannot be read; `capstan quota off` removes them: %v", dir, err)
	return errno.EIO
}

// noteGrace journals the start or end of a grace period. A subtree that is leaving must not change, so
// its next rank notes it.
func (s *Service) noteGrace(dir *cache.Inode, p *policy, t *terms, need wire.QuotaAmount) errno.Code {
	since := t.overSince(need)
	if since == t.OverSince || s.Subtrees.FrozenBy(dir) != nil {
		return errno.OK
	}
	t.OverSince = since
	if t.Owner == wire.Everyone {
		dir.Rec.SetSoftLimits(t.Soft, since)
	} else {
		p.put(t.OwnerQuota)
		if err := p.store(&dir.Rec); err != nil {
			return s.check(dir, err)
		}
	}
	entry := s.Updates.BeginUnstamped()
	entry.AddDentry(dir.Primary())
	s.Updates.Submit(entry)
	return errno.OK
}

// mayPeek reports whether a round can do without the asynchronous operations that have not arrived.
// Waiting for them recalls the delegations of all users in the tree. They were paid from allowances, so
// they cannot matter while all that was granted since the last exact read fits twice.
func (a *account) mayPeek() bool {
	return a.owner != wire.Everyone && (a.idle || a.free.Covers(a.unverified.Plus(a.unverified)))
}
