package rate

import "slices"

const (
	reserve     = 0.02 // of the limit is divided evenly, so that no share is zero
	headroom    = 1.15 // over its use, for a client that is not limited
	leastShare  = 0.001
	forgetAfter = 5 * ReportEvery
	planEvery   = ReportEvery / 10
)

// FirstShare is what a client takes before its first grant.
func FirstShare(limit float64) float64 { return limit / 16 }

// Pool divides a limit among clients. Those that want little get it, and the others get equal parts
// of the rest. A share grows only by what others have given back. The zero Pool is empty.
type Pool[ID comparable] struct {
	members []*member[ID]
	byID    map[ID]*member[ID]

	limit, granted float64
	level, bonus   float64 // a client is due min(want, level) + bonus
	boost          float64 // and this too if it is limited
	plannedAt      int64
}

type member[ID comparable] struct {
	Demand
	id      ID
	heardAt int64
}

func (d Demand) want(limit float64) float64 {
	if d.Limited {
		return max(2*d.Used, min(8*d.Used, FirstShare(limit))) // small shares grow faster
	}
	return headroom * d.Used
}

// Grant returns a client's new share. Unless complete, there may be clients with shares that the
// pool has not heard of yet, and so no share grows.
func (p *Pool[ID]) Grant(now int64, limit float64, id ID, d Demand, complete bool) float64 {
	m := p.byID[id]
	if m == nil {
		if p.byID == nil {
			p.byID = map[ID]*member[ID]{}
		}
		m = &member[ID]{id: id}
		p.byID[id], p.members = m, append(p.members, m)
	}
	m.Used, m.Limited, m.heardAt = d.Used, d.Limited, now
	if limit != p.limit || now-p.plannedAt >= planEvery {
		p.plan(now, limit)
	}
	others := p.granted - m.Share
	share := min(d.Share, limit)
	if complete {
		share = min(d.want(limit), p.level) + p.bonus
		if d.Limited {
			share += p.boost
		}
		share = min(share, limit-others)
	}
	m.Share = max(share, reserve*limit/float64(len(p.members)), leastShare)
	p.granted = others + m.Share
	return m.Share
}

// plan forgets silent clients and works out what the others are due.
func (p *Pool[ID]) plan(now int64, limit float64) {
	p.members = slices.DeleteFunc(p.members, func(m *member[ID]) bool {
		silent := now-m.heardAt > forgetAfter
		if silent {
			delete(p.byID, m.id)
		}
		return silent
	})
	wants := make([]float64, len(p.members))
	p.granted = 0
	for i, m := range p.members {
		if limit < p.limit {
			m.Share *= limit / p.limit
		}
		wants[i] = m.want(limit)
		p.granted += m.Share
	}
	slices.Sort(wants)
	p.limit, p.level, p.plannedAt = limit, limit, now
	left := (1 - reserve) * limit
	for i, want := range wants {
		if even := left / float64(len(wants)-i); want > even {
			p.level, left = even, 0
			break
		}
		left -= want
	}
	p.boost = 0
	if limited := p.Usage(now).Limited; limited > 0 { // they get half of what nobody wants
		left /= 2
		p.boost = left / float64(limited)
	}
	p.bonus = (left + reserve*limit) / float64(len(wants))
}

// Usage sums up the latest reports.
type Usage struct {
	Used    float64 `json:"per_second"`
	Clients int     `json:"clients"`
	Limited int     `json:"limited_clients"`
}

// Usage leaves out clients that have fallen silent.
func (p *Pool[ID]) Usage(now int64) (u Usage) {
	for _, m := range p.members {
		if now-m.heardAt <= forgetAfter {
			u.Used += m.Used
			u.Clients++
			if m.Limited {
				u.Limited++
			}
		}
	}
	return u
}
