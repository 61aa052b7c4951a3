package balancer

import (
	"fmt"

	"github.com/capstan-fs/capstan/wire"
)

// Config is what a balancer is told.
type Config struct {
	Interval int64   // ns between looks; loads halve in as long. 0: 10 s
	MinGain  float64 // how much less busy the busiest rank must become; 0: 0.2
	MinLoad  float64 // below it no rank counts as busy; 0: 0.25
	Watch    bool    // plan, and move nothing
	Spread   int     // so many clients must change names of one directory for them to become several ranks' (spread.go); 0: they never do
}

func (c *Config) fill() {
	if c.Interval == 0 {
		c.Interval = 10e9
	}
	if c.MinGain == 0 {
		c.MinGain = 0.2
	}
	if c.MinLoad == 0 {
		c.MinLoad = 0.25
	}
}

// Times, in looks.
const (
	settle   = 4  // after a plan, until its loads can be measured: of what was before 1/16 is left in them
	hold     = 30 // how long a directory stays after its first move
	retry    = 4  // … and after it could not be moved
	patience = 60 // for the end of a move
	keep     = 100
)

type phase uint8

const (
	watching phase = iota
	moving
	settling
)

// Watching is the phase in which nothing is under way.
const Watching = "watching"

var phases = [...]string{Watching, "moving", "measuring"}

// Balancer is the one that decides. Not safe for concurrent use.
type Balancer struct {
	cfg     Config
	look    int
	seen    map[wire.Ino]*steady
	work    map[wire.Rank]*works
	held    map[wire.Ino]*held
	phase   phase
	until   int64 // settling: when it is measured
	rest    int64 // nothing is planned before: plans have made the ranks slower
	vain    int   // … so many in a row
	plan    *Plan // the last one, in every phase
	would   *Plan // with Config.Watch: what would be done now
	history []*Plan
	number  int
	said    string
	counts  Counts
}

// Counts are totals since this balancer began.
type Counts struct {
	Plans   uint64 `json:"plans"`
	Moves   uint64 `json:"moves"`
	Refused uint64 `json:"refused"` // directories that could not go when they should
	Undone  uint64 `json:"undone"`  // plans that were taken back
	Placed  uint64 `json:"placed"`  // new directories that the reporting rank gave to others, without a plan
}

// held is a directory that stays for a while.
type held struct {
	until int64
	times int
	names bool // it stayed, and its names became several ranks' or one's again
	why   string
}

// New is a balancer that has seen nothing.
func New(c Config) *Balancer {
	c.fill()
	return &Balancer{cfg: c, seen: map[wire.Ino]*steady{}, work: map[wire.Rank]*works{}, held: map[wire.Ino]*held{}, said: "the ranks have not said yet what they have to do"}
}

// Turn says whether anything may be moved from now on. What is under way ends where it is, and is not measured.
func (b *Balancer) Turn(on bool) {
	b.cfg.Watch, b.would = !on, nil
	if !on && b.phase != watching {
		b.phase, b.plan.Outcome = watching, "the balancer was turned off"
	}
}

// On reports whether anything may be moved.
func (b *Balancer) On() bool { return !b.cfg.Watch }

// Look takes what all ranks say and returns what is to be moved now. blocked says why nothing may be, if so:
// then ranks need not be complete. Each move's end is to be told with Ended.
func (b *Balancer) Look(now Time, ranks []Rank, blocked string) []Move {
	if blocked != "" {
		b.said = blocked
		if b.phase == settling {
			b.until = now.Mono + settle*b.cfg.Interval
		}
		return nil
	}
	b.note(ranks)
	b.forget(now.Mono)
	switch b.phase {
	case moving:
		b.awaitEnds(now.Mono)
		return nil
	case settling:
		if now.Mono < b.until {
			b.said = fmt.Sprintf("what plan %d brought is being measured", b.plan.Number)
			return nil
		}
		b.phase = watching
		if back := b.judge(ranks); back != nil {
			b.counts.Undone++
			return b.begin(now, back)
		}
	}
	if now.Mono < b.rest && !b.cfg.Watch {
		b.said = fmt.Sprintf("together the ranks did less after plan %d: nothing is planned for %d s more", b.plan.Undoes, (b.rest-now.Mono+999e6)/1e9)
		return nil
	}
	p, why := b.choose(now.Mono, ranks)
	switch b.would = nil; {
	case p == nil:
		b.said = why
		return nil
	case b.cfg.Watch:
		p.At, b.would = now.Wall, p
		b.said = "with the balancer on, " + p.Why
		return nil
	}
	return b.begin(now, p)
}

func (b *Balancer) begin(now Time, p *Plan) []Move {
	b.number++
	b.counts.Plans++
	p.Number, p.At, p.began = b.number, now.Wall, now.Mono
	b.plan, b.phase = p, moving
	b.said = fmt.Sprintf("plan %d is being carried out: %s", p.Number, p.Why)
	b.history = append(b.history, p)
	if len(b.history) > keep {
		b.history = b.history[1:]
	}
	return append([]Move(nil), p.Moves...)
}

// Ended says how a move ended: with an empty reason the directory is where it should be.
func (b *Balancer) Ended(now int64, ino wire.Ino, reason string) {
	if b.phase != moving {
		return // given up already
	}
	for i := range b.plan.Moves {
		m := &b.plan.Moves[i]
		if m.Ino != ino || m.End != "" {
			continue
		}
		if reason == "" {
			m.End = "moved"
			b.counts.Moves++
			b.hold(ino, now, hold, "it was moved lately")
			b.held[ino].names = m.Over != nil
		} else {
			m.End = reason
			b.counts.Refused++
			if s := b.seen[ino]; s != nil {
				s.age = 0 // its load has to pay for another attempt too
			}
			b.hold(ino, now, retry, "it could not be moved lately: "+reason)
			b.held[ino].names = m.Over != nil
		}
	}
	b.awaitEnds(now)
}

// awaitEnds goes on when all moves of the plan have ended, or are given up.
func (b *Balancer) awaitEnds(now int64) {
	p, moved, last := b.plan, 0, ""
	for i := range p.Moves {
		m := &p.Moves[i]
		if m.End == "" && now-p.began > patience*b.cfg.Interval {
			m.End = "no answer"
			b.hold(m.Ino, now, hold, "nobody said how its last move ended")
		}
		switch m.End {
		case "":
			return
		case "moved":
			moved++
		default:
			last = m.End
		}
	}
	switch {
	case moved == 0:
		b.phase, p.Outcome = watching, "nothing was moved: "+last
	case p.Undoes != 0:
		b.phase, p.Outcome = watching, "taken back"
	default:
		b.phase, b.until, p.Outcome = settling, now+settle*b.cfg.Interval, "is being measured"
	}
}

// rested: a plan has made the ranks slower. What they share, they share for other directories, too: nothing is planned for a while.
func (b *Balancer) rested() {
	b.rest = b.plan.began + b.cfg.Interval*hold*2<<min(b.vain, 5)
	b.vain++
}

// hold keeps a directory where it is, twice as long each time.
func (b *Balancer) hold(ino wire.Ino, now int64, looks int64, why string) {
	h := b.held[ino]
	if h == nil {
		h = &held{}
		b.held[ino] = h
	}
	h.until, h.why = max(h.until, now+looks*b.cfg.Interval<<min(h.times, 8)), why
	h.times++
}

// forget lets go of what was held long ago.
func (b *Balancer) forget(now int64) {
	for ino, h := range b.held {
		if now > h.until+4*hold*b.cfg.Interval<<min(h.times, 8) {
			delete(b.held, ino)
		}
	}
}

// State is what `capstan balance` shows.
type State struct {
	Phase   string `json:"phase"`
	Said    string `json:"said"`
	Would   *Plan  `json:"would,omitempty"` // while it is off: what it would do
	Counts  Counts `json:"counts"`
	History []Plan `json:"history"`
}

// State copies what there is to show.
func (b *Balancer) State() State {
	s := State{Phase: phases[b.phase], Said: b.said, Counts: b.counts, History: []Plan{}}
	if b.would != nil {
		s.Would = new(Plan)
		*s.Would = b.would.copy()
	}
	for _, p := range b.history {
		s.History = append(s.History, p.copy())
	}
	return s
}

func (p *Plan) copy() Plan {
	c := *p
	c.Moves = append([]Move{}, p.Moves...)
	return c
}

// Counts shows the totals.
func (b *Balancer) Counts() Counts { return b.counts }
