// Package scrub compares the replicas of a PG while clients use it, one chunk of names at a time.
//
//	primary: read a chunk ── ScrubReq ──▶ members ── ScrubMap ──▶ primary: vote, repair
//
// A light scrub compares versions and sizes. A deep scrub also reads the objects. An object that
// is written meanwhile is skipped. Copies with bad checksums are always repaired; copies that
// only differ from the majority are repaired on request.
package scrub

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// A chunk ends at either limit.
const (
	chunkNames = 128
	chunkBytes = 4 << 20
)

// Objects reads the local copies.
type Objects interface {
	Stat(name string) (object.Stat, bool)
	List(after string, max int) []wire.ObjVersion
	Digest(name string, size uint64) (uint64, error)
	Unreadable(name string) wire.Pieces
	CopyPart(name, after string, cached func(*wire.ObjCopy) bool) (wire.ObjCopy, bool, error)
	Overwrite(m *wire.CopyObj) object.Change
}

// Repairer is what a scrub needs of package repair.
type Repairer interface {
	Repair(name string) bool
	RepairFound(name string)
	Repairing(name string) bool
	SendPieces(to wire.OSDID, name string, lacks wire.Pieces) bool
	SendCopy(to wire.OSDID, name string) error
	MarkUndecided(name string)
	ClearUndecided()
}

// Log is what a scrub needs of the PG's log.
type Log interface {
	Last() wire.Version
	SubmitChange(c object.Change)
}

// Deps is what a Scrubber uses.
type Deps struct {
	Set       *acting.Set
	Log       Log
	Objects   Objects
	Repairer  Repairer
	TakeSpace func(n uint64) bool
	Busy      func(name string) bool // the object has uncommitted entries
}

// Summary has the fields of osd.ScrubSum, which documents them.
type Summary struct {
	Deep, Running           bool
	At                      int64
	Objects, Bytes, Skipped uint64
	Bad, Differ, Mended     uint64
	Unsure                  uint64
}

// Scrubber scrubs one PG.
type Scrubber struct {
	Deps
	env     *env.Env
	run     *run // nil if no scrub is running
	summary Summary
	dueAt   int64 // of the next scheduled scrub; 0: not chosen yet
}

// run is a scrub in progress on the primary.
type run struct {
	sum    Summary
	repair bool
	seq    uint64

	after, upto string // the chunk
	end         bool   // it is the last one
	own         map[string]wire.ScrubObj
	skip        map[string]bool
	maps        map[wire.OSDID]map[string]wire.ScrubObj
	askedAt     int64

	// deferred holds objects that must be repaired on the primary before they can be on members.
	// The value is true if the object was counted as undecided. A second pass looks at only these.
	deferred   map[string]bool
	secondPass bool
	large      []largeRepair
}

// New returns the scrubber of a PG.
func New(e *env.Env, d Deps) *Scrubber { return &Scrubber{Deps: d, env: e} }

// NewInterval ends a running scrub.
func (s *Scrubber) NewInterval() { s.run, s.summary.Running = nil, false }

// Running reports whether this primary is scrubbing the PG.
func (s *Scrubber) Running() bool { return s.run != nil }

// Summary describes the running scrub, or the last one.
func (s *Scrubber) Summary() Summary { return s.summary }

// Start begins a scrub on an active primary.
func (s *Scrubber) Start(deep, repair bool) {
	s.run = &run{repair: repair, sum: Summary{Deep: deep, Running: true, At: s.env.Now}}
	s.summary = s.run.sum
	s.Repairer.ClearUndecided()
	s.nextChunk()
}

// Due reports whether a scheduled scrub should begin. The first ones are spread over the period,
// so that OSDs that start together do not all read together.
func (s *Scrubber) Due(periodNs int64) bool {
	if s.dueAt == 0 {
		s.dueAt = s.env.Now + periodNs/64*int64(1+(s.Set.PG.Num*37+uint32(s.env.ID)*11)%64)
	}
	return s.env.Now >= s.dueAt
}

// StartScheduled begins the deep scrub that is due.
func (s *Scrubber) StartScheduled(periodNs int64) {
	s.dueAt = s.env.Now + periodNs
	s.Start(true, false)
}

// Tick continues a running scrub.
func (s *Scrubber) Tick() {
	switch r := s.run; {
	case r.own != nil:
		if s.env.Now-r.askedAt >= 4*s.env.ResendNs {
			s.nextChunk() // a message was lost, so this is the same chunk again
		}
	case len(r.large) > 0:
		s.continueLarge()
	case slices.ContainsFunc(slices.Collect(maps.Keys(r.deferred)), s.Repairer.Repairing):
	case r.end && !r.secondPass:
		s.finish()
	default:
		s.nextChunk()
	}
}

// nextChunk reads a chunk here and asks the members for theirs.
func (s *Scrubber) nextChunk() {
	r := s.run
	r.seq++
	r.askedAt = s.env.Now
	r.own, r.skip, r.maps = map[string]wire.ScrubObj{}, map[string]bool{}, map[wire.OSDID]map[string]wire.ScrubObj{}
	s.readChunk()
	for _, q := range s.Set.Members() {
		s.env.Out.Send(q.ID, &wire.ScrubReq{PG: s.Set.PG, Interval: s.Set.Interval, Seq: r.seq,
			After: r.after, Upto: r.upto, End: r.end, Deep: r.sum.Deep})
	}
	s.compare()
}

func (s *Scrubber) readChunk() {
	r, size := s.run, uint64(0)
	read := func(name string) {
		if o := s.inspect(name, r.sum.Deep); o.Version != (wire.Version{}) {
			r.own[name], r.skip[name] = o, s.Busy(name)
			size += o.Size
		}
	}
	if r.secondPass {
		for name := range r.deferred {
			read(name)
		}
		return
	}
	names := s.Objects.List(r.after, chunkNames)
	r.end, r.upto = len(names) < chunkNames, ""
	for i, n := range names {
		read(n.Name)
		r.upto = n.Name
		if r.sum.Deep && size >= chunkBytes && i < len(names)-1 {
			r.end = false
			break
		}
	}
	if r.sum.Deep {
		r.sum.Bytes += size
	}
}

// inspect describes the local copy of an object.
func (s *Scrubber) inspect(name string, deep bool) wire.ScrubObj {
	st, ok := s.Objects.Stat(name)
	o := wire.ScrubObj{Name: name, Version: st.Version, Size: st.Size}
	if ok && deep {
		digest, err := s.Objects.Digest(name, st.Size)
		o.Digest, o.Bad = digest, err != nil
	}
	return o
}

// OnRequest answers the primary with this member's objects in a chunk.
func (s *Scrubber) OnRequest(m *wire.ScrubReq) {
	if s.Set.Role == acting.Member {
		s.env.Out.Send(s.Set.Primary, &wire.ScrubMap{PG: s.Set.PG, Interval: s.Set.Interval, Seq: m.Seq, Objects: s.readRange(m)})
	}
}

func (s *Scrubber) readRange(m *wire.ScrubReq) (objs []wire.ScrubObj) {
	for after := m.After; ; {
		names := s.Objects.List(after, chunkNames)
		for _, n := range names {
			if after = n.Name; !m.End && after > m.Upto {
				return objs
			}
			o := s.inspect(n.Name, m.Deep)
			if o.Bad {
				o.Lacks = s.Objects.Unreadable(n.Name)
			}
			objs = append(objs, o)
		}
		if len(names) < chunkNames {
			return objs
		}
	}
}

// OnMap takes a member's answer.
func (s *Scrubber) OnMap(from wire.OSDID, m *wire.ScrubMap) {
	r, q := s.run, s.Set.Peer(from)
	if r == nil || q == nil || q.Learner || m.Seq != r.seq || r.own == nil {
		return
	}
	r.maps[from] = make(map[string]wire.ScrubObj, len(m.Objects))
	for _, o := range m.Objects {
		r.maps[from][o.Name] = o
	}
	s.compare()
}

// compare judges the chunk once all members have answered.
func (s *Scrubber) compare() {
	r := s.run
	if len(r.maps) < len(s.Set.Members()) {
		return
	}
	names := slices.Collect(maps.Keys(r.own))
	for _, theirs := range r.maps {
		names = slices.AppendSeq(names, maps.Keys(theirs))
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		s.judge(name)
	}
	r.own, r.secondPass = nil, !r.secondPass && len(r.deferred) > 0
	if !r.secondPass {
		r.after, r.deferred = r.upto, nil
	}
	if r.end && !r.secondPass && len(r.large) == 0 {
		s.finish()
	} else {
		s.summary = r.sum
	}
}

func (s *Scrubber) finish() {
	s.summary, s.run = s.run.sum, nil
	s.summary.Running, s.summary.At = false, s.env.Now
}

// changed reports whether an object may have been written since the primary read it.
func (s *Scrubber) changed(name string) bool {
	own, had := s.run.own[name]
	st, has := s.Objects.Stat(name)
	return s.run.skip[name] || s.Busy(name) || had != has || had && st.Version != own.Version
}
