package balancer

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// worse is how much of what they did before ranks must do after a plan: where they share processors or disks, two can
// do less than one. A load that has just become less looks the same; then nobody waits for a processor, and nothing is
// lost by taking the plan back.
const worse = 0.95

// effect is what is seen of a plan when it is measured.
type effect struct {
	there, planned float64 // what directories that were moved do, and what they did
	parts, whole   float64 // the same of those whose names were divided
	is, was        float64 // load of the busiest of them, and as it would be with the directories back
	missing        bool
}

func (b *Balancer) measure(p *Plan, ranks []Rank) (e effect) {
	is, was := map[wire.Rank]float64{}, map[wire.Rank]float64{}
	for i := range ranks {
		is[ranks[i].Rank], was[ranks[i].Rank] = ranks[i].Load, ranks[i].Load
	}
	for i := range p.Moves {
		m := &p.Moves[i]
		if m.End != "moved" {
			continue
		}
		if _, here := is[m.From]; !here {
			e.missing = true
		}
		if m.Over != nil {
			e.whole += m.Load
		} else {
			e.planned += m.Load
		}
		for j := range ranks {
			r := &ranks[j]
			if m.Over != nil {
				e.parts += b.loadOf(p, r, m.Path)
			} else if d := r.dir(m.Ino); r.Rank == m.To && d != nil {
				e.there += b.ongoing(p, d)
				was[m.To] -= d.Load
				was[m.From] += d.Load
			}
		}
	}
	for _, r := range p.ranksOf() {
		e.is, e.was = max(e.is, is[r]), max(e.was, was[r])
	}
	return e
}

// ongoing is the load of a directory, or 0 if that is only fading. The ranks do less when a job has
// ended, which is no fault of the plan that moved it.
func (b *Balancer) ongoing(p *Plan, d *Dir) float64 {
	if b.seen[d.Ino].resting > 0 || p.byUpdates && mostlyRead(d) { // a job that has ended still returns caps
		return 0
	}
	return d.Load
}

// loadOf is what a directory gives a rank to do: parts of it are reported as what they are parts of.
func (b *Balancer) loadOf(p *Plan, r *Rank, path string) (sum float64) {
	for i := range r.Dirs {
		if r.Dirs[i].Path == path {
			sum += b.ongoing(p, &r.Dirs[i])
		}
	}
	return sum
}

// judge measures what a plan brought; the plan that takes it back, if it did not help.
func (b *Balancer) judge(ranks []Rank) *Plan {
	p := b.plan
	if p.Moves[0].ForCache {
		p.Outcome = "the directories have caches of their own now"
		return nil
	}
	e, did := b.measure(p, ranks), b.did(p)
	if e.missing || e.there+e.parts < (e.planned+e.whole)/4 || p.did[0]+p.did[1] == 0 {
		p.Outcome = "there is too little to do there now to measure it; it stays"
		for _, ino := range p.above {
			if s := b.seen[ino]; s != nil {
				s.waryUntil = b.look + 5*hold
			}
		}
		return nil
	}
	p.Measured = 1 - e.is/e.was
	ratio := (did[0] + did[1]) / (p.did[0] + p.did[1])
	vain := b.vain
	b.vain = 0
	switch {
	case max(did[0], did[1]) < worse*min(p.did[0], p.did[1]):
		b.vain = vain
		b.rested()
		p.Outcome = fmt.Sprintf("together the ranks do %s of what they did before: it is taken back", share(ratio))
		return b.undo(p, true)
	case e.was <= e.is*(1-b.cfg.MinGain):
		p.Outcome = fmt.Sprintf("the load has changed: the busiest rank works %s of the time, and would work %s without it: it is taken back", share(e.is), share(e.was))
	case ratio < 1/worse && p.Measured < b.cfg.MinGain/4 && e.is > worse*p.Before:
		p.Outcome = "it has gained nothing, and does no harm; it stays"
		return nil
	default:
		p.Outcome = fmt.Sprintf("together the ranks do %.2f times what they did", ratio)
		if !p.divides() {
			p.Outcome = fmt.Sprintf("the busiest rank is %s less busy than without it (%s were expected); %s", share(p.Measured), share(p.Gain()), p.Outcome)
		}
		return nil
	}
	return b.undo(p, false)
}

// undo is the plan that takes p back; names that are divided stay so unless the ranks do less together.
func (b *Balancer) undo(p *Plan, names bool) *Plan {
	back := &Plan{Undoes: p.Number, Why: fmt.Sprintf("plan %d did not help", p.Number)}
	for _, m := range p.Moves {
		if m.End != "moved" || m.Over != nil && !names {
			continue
		}
		if m.End, m.Why = "", back.Why+": "+p.Outcome; m.Over != nil {
			m.Over = []wire.Rank{m.From}
		} else {
			m.From, m.To = m.To, m.From
		}
		back.Moves = append(back.Moves, m)
	}
	return back
}
