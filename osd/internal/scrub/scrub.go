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
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/sched"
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
	Scan(after string, max int) []wire.ObjVersion
	Prefetch(name string)
	Digest(name string, size uint64) (uint64, error)
	Unreadable(name string) wire.Pieces
	LoadOne(class sched.Class, w object.Want, then func(*object.Loaded))
	Overwrite(m *wire.CopyObj) object.Change
}

// Repairer is what a scrub needs of package repair.
type Repairer interface {
	RepairAgain(name string)
	RepairFound(name string)
	Suspect(name string)
	Repairing(name string) bool
	Unfound(name string) bool
	Replaced(name string)
	SendCopy(class sched.Class, to wire.OSDID, name string, lacks wire.Pieces, then func(error))
	MarkUndecided(name string)
	ClearUndecided()
}

// Log is what a scrub needs of the PG's log.
type Log interface {
	Last() wire.Version
	Uncommitted() []*pglog.Entry
	SubmitChange(c object.Change)
	SubmitMeta(kvs ...wire.KV)
}

// Deps is what a Scrubber uses.
type Deps struct {
	Set       *acting.Set
	Log       Log
	Objects   Objects
	Disk      *sched.Lane
	Repairer  Repairer
	Shards    Shards
	TakeSpace func(n uint64) bool
	Busy      func(name string) bool // the object has uncommitted entries
}

// Summary has the fields of osd.ScrubSum, which documents them.
type Summary struct {
	Deep, Running           bool
	At                      int64
	Objects, Bytes, Skipped uint64
	Bad, Differ, Mended     uint64
	Unsure, Unread          uint64
	Interrupted             bool
}

// Scrubber scrubs one PG.
type Scrubber struct {
	Deps
	// writtenInRun reports whether an object had an entry during this run. A seeded bug replaces it.
	writtenInRun func(name string) bool

	env    *env.Env
	record record

	// On the primary.
	run      *run // nil if no scrub is running
	summary  Summary
	seq      uint64 // of the newest request
	savedAt  int64
	shared   bool // the members of this interval were sent the record
	readBack readBack
	// awaitsShards says that a deep scrub has compared all replicas, and is not recorded yet.
	awaitsShards bool
	failedAt     int64 // when such a scrub last ended with unread shards, in Unix nanoseconds

	// On a member.
	request     *wire.ScrubReq // the newest, while a range is being read
	readingPart bool
}

// run is a scrub in progress on the primary.
type run struct {
	sum    Summary
	repair bool
	whole  bool // it has begun at the first name
	// onlyReadBack leaves the record alone, because the PG's shards are not scrubbed beside this run.
	onlyReadBack bool

	after, upto string // the chunk
	end         bool   // it is the last one
	reading     bool   // the primary is reading it
	own         map[string]wire.ScrubObj
	maps        map[wire.OSDID]map[string]wire.ScrubObj
	written     map[string]bool // names in it that the members may see in another state
	askedAt     int64

	// deferred holds objects that must be repaired on the primary before they can be on members.
	// The value is true if the object was counted as undecided. A second pass looks at only these.
	deferred   map[string]bool
	secondPass bool
	sending    int // copies that are being read for members
	large      []largeRepair
}

// maxWritten limits run.written while a member does not answer.
const maxWritten = 4096

// New returns the scrubber of a PG.
func New(e *env.Env, d Deps) *Scrubber {
	s := &Scrubber{Deps: d, env: e}
	s.writtenInRun = func(name string) bool { return s.run.written[name] }
	return s
}

// NewInterval ends a running scrub. Its jobs are cancelled.
func (s *Scrubber) NewInterval() {
	s.readBack = readBack{}
	s.summary.Interrupted = s.summary.Interrupted || s.run != nil || s.awaitsShards
	s.awaitsShards = false
	s.run, s.summary.Running, s.shared, s.request, s.readingPart = nil, false, false, nil, false
}

// Running reports whether this primary is scrubbing the PG.
func (s *Scrubber) Running() bool { return s.run != nil }

// Summary describes the running scrub, or the last one.
func (s *Scrubber) Summary() Summary { return s.summary }

// Start begins a scrub on an active primary.
func (s *Scrubber) Start(deep, repair bool) { s.startWithShards("", deep, repair) }

// StartScheduled begins a deep scrub, or resumes the one that was interrupted.
func (s *Scrubber) StartScheduled() { s.startWithShards(s.record.cursor, true, false) }

func (s *Scrubber) startWithShards(cursor string, deep, repair bool) {
	s.settleShards()
	s.Shards.Scrub(deep, cursor)
	s.startAfter(cursor, deep, repair)
}

func (s *Scrubber) startAfter(cursor string, deep, repair bool) {
	s.run = &run{repair: repair, whole: cursor == "", after: cursor, sum: Summary{Deep: deep, Running: true, At: s.env.Now}}
	s.summary, s.savedAt = s.run.sum, s.env.Now
	if cursor == "" {
		s.Repairer.ClearUndecided()
	}
	s.readChunk()
}

// Written is called for each new log entry on the primary.
func (s *Scrubber) Written(name string) {
	if r := s.run; r != nil && r.own != nil && name > r.after && (r.end || name <= r.upto) {
		r.written[name] = true
	}
}

// Tick repeats lost requests and continues after repairs.
func (s *Scrubber) Tick() {
	s.settleShards()
	switch r := s.run; {
	case r == nil:
	case r.own != nil && len(r.written) > maxWritten:
		s.readChunk()
	case r.own != nil:
		if s.env.Now-r.askedAt >= 4*s.env.ResendNs {
			s.askMembers()
		}
	case len(r.large) > 0 && r.sending == 0:
		s.continueLarge()
	default:
		s.proceed()
	}
}

// proceed goes on to the next chunk or finishes, unless the current one has work left.
func (s *Scrubber) proceed() {
	r := s.run
	s.summary = r.sum
	switch {
	case r.reading || r.own != nil || r.sending > 0 || len(r.large) > 0:
	case slices.ContainsFunc(slices.Collect(maps.Keys(r.deferred)), s.Repairer.Repairing):
	case r.end && !r.secondPass:
		s.run, s.summary.Running, s.summary.At = nil, false, s.env.Now
		if r.sum.Deep && r.whole {
			s.finishReadBack()
		}
		if r.sum.Deep && !r.onlyReadBack {
			s.awaitsShards = true
			s.settleShards()
		}
	default:
		if r.sum.Deep && !r.onlyReadBack && s.env.Now-s.savedAt >= saveEveryNs {
			s.saveCursor(s.cursor())
		}
		s.readChunk()
	}
}

// readChunk reads the next chunk here, which fixes its end, and then asks the members.
func (s *Scrubber) readChunk() {
	r := s.run
	r.own, r.reading = nil, true
	c := chunk{upto: r.upto, end: r.end}
	after, deep, again := r.after, r.sum.Deep, slices.Sorted(maps.Keys(r.deferred))
	s.Disk.Read(sched.Scrub, func() {
		if len(again) > 0 {
			c.objs = inspectAll(s.Objects, again, deep)
		} else {
			c = readChunk(s.Objects, after, deep)
		}
	}, func() {
		s.seq++
		r.reading, r.upto, r.end, r.sum.Bytes = false, c.upto, c.end, r.sum.Bytes+c.bytes
		r.own, r.maps, r.written = byName(c.objs), map[wire.OSDID]map[string]wire.ScrubObj{}, map[string]bool{}
		for _, e := range s.Log.Uncommitted() {
			s.Written(e.Object)
		}
		s.askMembers()
		s.compare()
	})
}

func byName(objs []wire.ScrubObj) map[string]wire.ScrubObj {
	m := make(map[string]wire.ScrubObj, len(objs))
	for _, o := range objs {
		m[o.Name] = o
	}
	return m
}

// askMembers asks those that have not answered.
func (s *Scrubber) askMembers() {
	r := s.run
	r.askedAt = s.env.Now
	for _, q := range s.Set.Members() {
		if r.maps[q.ID] == nil {
			s.env.Out.Send(q.ID, &wire.ScrubReq{PG: s.Set.PG, Interval: s.Set.Interval, Seq: s.seq,
				After: r.after, Upto: r.upto, End: r.end, Deep: r.sum.Deep})
		}
	}
}

// OnRequest answers the primary with this member's objects in a chunk, or stores its record.
func (s *Scrubber) OnRequest(m *wire.ScrubReq) {
	switch {
	case m.Record != "":
		if r, ok := decodeRecord([]byte(m.Record)); ok {
			s.store(r)
		}
	case s.Set.Role != acting.Member:
	case s.request == nil:
		s.answer(sched.Scrub, m)
	case s.request.Seq < m.Seq:
		s.request = m
	}
}

// answer reads the range of a request and sends it. A primary of 0.2.0 repeats its request under a
// new number every 1.2 s and ignores answers to older ones, so a busy disk would never satisfy it.
// The newest request is therefore read again at once, while the page cache has the objects.
func (s *Scrubber) answer(class sched.Class, m *wire.ScrubReq) {
	s.request = m
	reply := &wire.ScrubMap{PG: s.Set.PG, Interval: s.Set.Interval, Seq: m.Seq}
	s.Disk.Read(class, func() { reply.Objects = readRange(s.Objects, m) }, func() {
		if s.request != m {
			s.answer(sched.Urgent, s.request)
			return
		}
		s.request = nil
		s.env.Out.Send(s.Set.Primary, reply)
	})
}

// OnMap takes a member's answer.
func (s *Scrubber) OnMap(from wire.OSDID, m *wire.ScrubMap) {
	if r, q := s.run, s.Set.Peer(from); r != nil && r.own != nil && q != nil && !q.Learner && m.Seq == s.seq {
		r.maps[from] = byName(m.Objects)
		s.compare()
	}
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
	s.proceed()
}

// changed reports whether the replicas may have read an object in different states. Otherwise it
// was committed before the members were asked, and has not changed since the primary read it.
func (s *Scrubber) changed(name string) bool {
	own, had := s.run.own[name]
	st, has := s.Objects.Stat(name)
	return s.writtenInRun(name) || had != has || had && st.Version != own.Version
}
