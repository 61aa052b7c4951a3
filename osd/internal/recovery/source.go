package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// SourceObjects is the primary's view of its objects.
type SourceObjects interface {
	Stat(name string) (object.Stat, bool)
	Start(name string, size uint64) ([]byte, object.Later, error)
	List(after string, max int) []wire.ObjVersion
	Count() int
	CopyPart(name, after string, cached func(*wire.ObjCopy) bool) (wire.ObjCopy, bool, error)
}

// SourceDeps is what a Source uses.
type SourceDeps struct {
	Set     *acting.Set
	Log     *pglog.Log
	Objects SourceObjects
	Share   *Share
	// Repair starts to repair a damaged object, and reports whether that may still succeed.
	Repair func(name string) bool
	// Restarted is called before a learner's position in the log is reset.
	Restarted func(q *acting.Peer)
}

// Source is the primary's side of one PG.
type Source struct {
	SourceDeps
	env     *env.Env
	targets []*target // by peer
}

// target is a learner that the source fills.
type target struct {
	source *Source
	peer   *acting.Peer
	nonce  uint64 // of its newest LearnReq
	byLog  bool
	listed int      // names that it was sent
	wanted []string // objects that it has requested
	after  string   // of the first of them, it wants the keys after this one
	ahead  *readAhead
}

// NewSource returns the primary's side of a PG.
func NewSource(e *env.Env, d SourceDeps) *Source { return &Source{SourceDeps: d, env: e} }

// NewInterval is called after the set has adopted one.
func (s *Source) NewInterval() {
	s.targets = nil
	for _, q := range s.Set.Peers {
		s.targets = append(s.targets, &target{source: s, peer: q})
	}
}

// started returns the learner on an OSD, or nil if there is none that has started.
func (s *Source) started(id wire.OSDID) *target {
	if q := s.Set.Peer(id); q != nil && q.Learner && q.Confirmed {
		return s.targets[q.Index]
	}
	return nil
}

// OnLearnReq tells a learner where to start, and reports whether it did. A copy starts at the
// committed version: no earlier entry is ever cut, and the later ones are replicated.
func (s *Source) OnLearnReq(from wire.Instance, m *wire.LearnReq) bool {
	q := s.Set.Peer(wire.OSDID(from.Num))
	if q == nil || !q.Learner || !s.Set.Active && !s.env.Fault(env.AddBeforeActive) {
		return false
	}
	t := s.targets[q.Index]
	if q.Instance == from && m.Nonce <= t.nonce {
		return false // the learner has sent a newer request
	}
	r := &wire.LearnStart{PG: s.Set.PG, Interval: s.Set.Interval, Nonce: m.Nonce}
	switch common, _, overlap := s.Log.Common(m.Committed, m.Versions); {
	case m.Complete && s.Log.Has(m.Last) && !m.Last.Less(s.Log.Committed()):
		r.Resume, r.From = true, m.Last
	case q == s.Set.Pending:
		return false // its acknowledgements have been counted, so it must not start again
	case m.Sound && overlap:
		r.ByLog, r.From = true, common
		s.env.Stats.ByLog++
	default:
		r.From = s.Log.Committed()
		if !s.env.Fault(env.NoDedupCopy) {
			r.Dedup = s.Log.CommittedDedup()
		}
	}
	s.Restarted(q)
	q.StartAt(r.From, s.env.Now)
	q.Instance, q.Copied = from, false
	t.nonce, t.byLog, t.wanted, t.listed = m.Nonce, r.ByLog || r.Resume, nil, 0
	s.env.Out.Send(q.ID, r)
	return true
}

// OnCopyNext lists the next range of names with their versions.
func (s *Source) OnCopyNext(from wire.OSDID, m *wire.CopyNext) {
	t := s.started(from)
	if t == nil {
		return
	}
	if m.After == "" {
		t.listed = 0
	}
	t.listed += rangeNames
	r := &wire.CopyRange{PG: s.Set.PG, Interval: s.Set.Interval, Nonce: m.Nonce, At: s.Log.Last(), After: m.After}
	r.Objects = s.Objects.List(m.After, rangeNames)
	if r.End = len(r.Objects) < rangeNames; !r.End {
		r.Upto = r.Objects[len(r.Objects)-1].Name
	}
	s.env.Out.Send(from, r)
}

// Progress says how a learner is filled ("log", "copy", or "" before it starts), and estimates the
// objects that it lacks. Names that it has not compared count as missing.
func (s *Source) Progress(q *acting.Peer) (how string, missing uint64) {
	switch t := s.targets[q.Index]; {
	case !q.Confirmed:
		return "", uint64(s.Objects.Count())
	case t.byLog:
		return "log", q.Missing
	case q.Copied:
		return "copy", q.Missing
	default:
		return "copy", q.Missing + uint64(max(s.Objects.Count()-t.listed, 0))
	}
}

// OnCopyGet queues the requested objects. They replace the learner's earlier requests.
func (s *Source) OnCopyGet(from wire.OSDID, m *wire.CopyGet) {
	t := s.started(from)
	if t == nil || len(m.Names) > MaxOrder {
		return
	}
	if t.wanted == nil {
		s.Share.queue = append(s.Share.queue, t)
	}
	t.wanted, t.after = m.Names, m.After
	if t.ahead != nil && m.After == "" { // what is being read comes first, or it might never be sent
		name := t.ahead.name
		t.wanted = append([]string{name}, slices.DeleteFunc(m.Names, func(n string) bool { return n == name })...)
	}
	for s.Set.BelowMinSize() && len(t.wanted) > 0 { // clients are waiting for this learner
		s.sendNext(t)
	}
	s.Share.serve()
}

// sendNext sends the next object that a learner wants, and returns its size.
func (s *Source) sendNext(t *target) uint64 {
	name, after, a := t.wanted[0], t.after, t.ahead
	t.wanted, t.after, t.ahead = t.wanted[1:], "", nil
	c, more, err := s.Objects.CopyPart(name, after, a.fill)
	if (err != nil || c.Damaged()) && s.Repair(name) || err != nil {
		return 0 // the learner asks again
	}
	if c.Absent {
		after = ""
	}
	size := c.DataLen() + object.OmapBytes(c.Omap)
	s.env.Stats.Copied++
	s.env.Stats.CopiedBytes += size
	m := &wire.CopyObj{PG: s.Set.PG, Interval: s.Set.Interval, At: s.Log.Last(), After: after, More: more, Object: c}
	if a != nil && len(c.Data) > 0 && len(a.data) == len(c.Data) && &a.data[0] == &c.Data[0] {
		s.env.Out.SendSummed(t.peer.ID, m, a.crc, c.Data)
	} else {
		s.env.Out.Send(t.peer.ID, m, c.Data)
	}
	return size
}
