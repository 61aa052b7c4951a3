package balancer

import (
	"github.com/capstan-fs/capstan/wire"
)

// Rank is what a metadata rank says of its load. Loads are shares of one processor: 1 is a rank that does
// nothing else than to answer requests.
type Rank struct {
	Rank    wire.Rank `json:"rank"`
	Load    float64   `json:"load"`
	Changes float64   `json:"changes"` // the part of it that changes something
	Dirs    []Dir     `json:"dirs"`    // the hottest ones, each behind the one above it

	// Measured is false for a rank of an older release, which lacks the following.
	Measured bool    `json:"measured"`
	Requests float64 `json:"requests"` // a second
	Updates  float64 `json:"updates"`  // those of them that change something
	Capacity uint64  `json:"capacity"` // inodes that its cache can hold
	Missing  bool    `json:"missing"`  // its cache is full, and requests wait for the OSDs
}

// Dir is a directory as the rank that owns it reports it.
type Dir struct {
	Ino   wire.Ino `json:"ino"`
	Up    wire.Ino `json:"up"` // the directory above it, if that is the same rank's; else 0
	Path  string   `json:"path"`
	Load  float64  `json:"load"`  // with all below that the rank has
	Own   float64  `json:"own"`   // for names of its own and what they lead to
	Users int      `json:"users"` // clients that change these, about
	Names uint64   `json:"names"` // files and directories below
	Stays string   `json:"stays"` // why it must not be moved; empty: it may

	Reads          float64 `json:"reads"`           // the part of Load that changes nothing
	SeveralWriters bool    `json:"several_writers"` // below it
	Distributed    bool    `json:"distributed"`     // it stays only because other ranks have fragments of it
	Entangled      bool    `json:"entangled"`       // it stays only because files often move in or out of it
	Fragment       bool    `json:"fragment"`        // of another rank's directory
}

// Time is a moment: Mono in nanoseconds decides, Wall is for people.
type Time struct {
	Mono int64
	Wall wire.Time
}

// looks is how long a load must have lasted for anything to move.
const looks = 3

// steady is the history of a directory's load.
type steady struct {
	load    float64
	age     int // the looks in which it was in use
	resting int // the last looks, in which it was not
	first   int // the first look it was in
	at      int // the last look it was in
	// waryUntil is the look up to which loads below it are taken to be short, since one was.
	waryUntil int
}

// note takes a load. One that nothing adds to halves between two looks.
func (s *steady) note(load float64) {
	if load >= 0.6*s.load {
		s.age++
		s.resting = 0
	} else if s.resting++; s.resting > 1 {
		s.age = 0
	}
	s.load = load
}

// work is what a rank has done since the look before, and before that. A load still has half of that look's in it: while
// a job begins it is less than there is to do, and a plan would be measured by too little.
type work struct {
	load float64
	did  [2]float64
}

func (w *work) note(load float64) {
	w.did = [2]float64{max(0, 2*load-w.load), w.did[0]}
	w.load = load
}

// works is the history of a rank.
type works struct {
	all, made     work // requests, and those that change something
	load          work
	busy, missing int // looks in a row: busier than another, and short of cache
}

// rates returns a rank's requests and updates a second. Older ranks derive their load from those.
func (r *Rank) rates() (all, made float64) {
	const perLoad = 5000
	if r.Measured {
		return r.Requests, r.Updates
	}
	return perLoad * r.Load, perLoad * r.Changes
}

// did is what the ranks that a plan is about have done in each of the last two looks. Where they mostly
// changed something, only that counts: a change may need more lookups after a move, which is no gain.
func (b *Balancer) did(p *Plan) (sums [2]float64) {
	for _, r := range p.ranksOf() {
		if w := b.work[r]; w != nil {
			d := w.all.did
			if p.byUpdates {
				d = w.made.did
			}
			sums[0] += d[0]
			sums[1] += d[1]
		}
	}
	return sums
}

// note takes the loads of this look.
func (b *Balancer) note(ranks []Rank) {
	b.look++
	idlest := 1.0
	for i := range ranks {
		idlest = min(idlest, ranks[i].Load)
	}
	for i := range ranks {
		b.noteRank(&ranks[i], idlest)
		for _, d := range ranks[i].Dirs {
			s := b.seen[d.Ino]
			if s == nil {
				s = &steady{first: b.look}
				b.seen[d.Ino] = s
			}
			s.note(d.Load)
			s.at = b.look
		}
	}
	for ino, s := range b.seen {
		if s.at <= b.look-looks { // one of very many is not in every report
			delete(b.seen, ino)
		}
	}
}

func (b *Balancer) noteRank(r *Rank, idlest float64) {
	all, made := r.rates()
	w := b.work[r.Rank]
	if w == nil {
		w = &works{load: work{load: r.Load}, all: work{load: all}, made: work{load: made}}
		b.work[r.Rank] = w
	}
	w.load.note(r.Load)
	w.all.note(all)
	w.made.note(made)
	w.busy = inARow(w.busy, r.Load >= b.cfg.MinLoad && idlest <= (1-b.cfg.MinGain)*r.Load)
	w.missing = inARow(w.missing, r.Missing)
}

func inARow(count int, again bool) int {
	if again {
		return count + 1
	}
	return 0
}
