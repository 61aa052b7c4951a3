package quota

import (
	"cmp"
	"math"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// terms are the limits and the usage of a quota at one moment.
type terms struct {
	wire.OwnerQuota
	graceSec, nowSec uint64
}

func (s *Service) termsOf(dir *cache.Inode, p *policy, o wire.Owner) terms {
	t := terms{graceSec: p.GraceSec, nowSec: uint64(max(s.Env.Wall.Sec, 1))}
	if o == wire.Everyone {
		t.OwnerQuota = wire.OwnerQuota{Hard: dir.Rec.Limits(), Used: usage(dir)}
		t.Soft, t.OverSince = dir.Rec.SoftLimits()
		return t
	}
	t.OwnerQuota = p.get(o)
	if !t.Hard.Plus(t.Soft).IsZero() {
		t.Used = amountOf(dir.Dir().UsageOf(uint64(o)))
	}
	return t
}

// part is the bytes or the files of terms.
type part struct{ hard, soft, since, used uint64 }

func (t *terms) each(f func(part) uint64) wire.QuotaAmount {
	return wire.QuotaAmount{Bytes: f(part{t.Hard.Bytes, t.Soft.Bytes, t.OverSince.Bytes, t.Used.Bytes}),
		Files: f(part{t.Hard.Files, t.Soft.Files, t.OverSince.Files, t.Used.Files})}
}

// limit is the usage beyond which requests are refused; zero where nothing is limited.
func (t *terms) limit() wire.QuotaAmount {
	return t.each(func(p part) uint64 {
		hard := cmp.Or(p.hard, math.MaxInt64)
		switch {
		case p.soft == 0:
			return p.hard
		case p.used > p.soft && p.since != 0 && t.nowSec >= p.since+t.graceSec:
			return min(p.soft, hard)
		}
		return hard
	})
}

// capBudget keeps a round's allowances below a soft limit, so that the rank sees it being passed.
func (t *terms) capBudget(budget wire.QuotaAmount) wire.QuotaAmount {
	room := t.each(func(p part) uint64 {
		if p.soft == 0 || p.used > p.soft {
			return math.MaxUint64
		}
		return p.soft - p.used
	})
	return wire.QuotaAmount{Bytes: min(budget.Bytes, room.Bytes), Files: min(budget.Files, room.Files)}
}

// overSince starts and ends grace periods, for a usage that is about to grow by need.
func (t terms) overSince(need wire.QuotaAmount) wire.QuotaAmount {
	since := func(p part) uint64 {
		if p.soft == 0 || p.used <= p.soft {
			return 0
		}
		return cmp.Or(p.since, t.nowSec)
	}
	t.OverSince = t.each(since)
	t.Used = t.Used.Plus(need)
	return t.each(since)
}

// roundNs is how long allowances may stay out: until they are idle or a grace period ends.
func (t *terms) roundNs() int64 {
	left := t.each(func(p part) uint64 {
		if end := p.since + t.graceSec; p.since != 0 && end > t.nowSec {
			return min(end-t.nowSec, idleNs/1e9) * 1e9
		}
		return idleNs
	})
	return timer.Earliest(int64(left.Bytes), int64(left.Files))
}
