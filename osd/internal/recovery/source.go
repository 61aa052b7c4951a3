package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// SourceObjects is a source's view of its objects.
type SourceObjects interface {
	List(after string, max int) []wire.ObjVersion
	Count() int
	Load(class sched.Class, wants []object.Want, budget uint64, then func([]object.Loaded))
}

// SourceDeps is what a Source uses.
type SourceDeps struct {
	Set     *acting.Set
	Log     *pglog.Log
	Objects SourceObjects
	Disk    *sched.Lane
	// Repair starts to repair a damaged object, and reports whether that may still succeed.
	Repair func(name string) bool
	// HasForgotten reports whether a learner's disk has lost writes that it acknowledged as a member.
	HasForgotten func(clustermap.Member, *wire.LearnReq) bool
	// Restarted is called before a learner's position in the log is reset.
	Restarted func(q *acting.Peer)
}

// Source is the sending side of one PG. On a member it only answers CopyGet.
type Source struct {
	SourceDeps
	// A seeded bug replaces these.
	mayFill  func() bool            // only a primary that has waited its lease out fills a learner (R7)
	addDedup func(*wire.LearnStart) // a copy begins with the committed dedup table

	env     *env.Env
	targets []*target // by peer; on a member, the learners
}

// target is a learner that the source fills.
type target struct {
	id      wire.OSDID
	nonce   uint64 // of its newest LearnReq
	byLog   bool
	listed  int // names that it was sent
	wanted  []object.Want
	reading bool
	sent    []sentCopy // the newest last
}

// sentCopy is a copy that may still be on its way.
type sentCopy struct {
	name, after string
	version     wire.Version // the end of the log then
	at          int64
}

// NewSource returns the sending side of a PG.
func NewSource(e *env.Env, d SourceDeps) *Source {
	return &Source{SourceDeps: d, env: e,
		mayFill:  func() bool { return d.Set.Active },
		addDedup: func(m *wire.LearnStart) { m.Dedup = d.Log.CommittedDedup() }}
}

// NewInterval is called after the set has adopted one.
func (s *Source) NewInterval() {
	s.targets = nil
	for _, q := range s.Set.Peers {
		s.targets = append(s.targets, &target{id: q.ID})
	}
	if s.Set.Role == acting.Member {
		for _, m := range s.Set.Learners {
			s.targets = append(s.targets, &target{id: m.ID})
		}
	}
}

// started returns the learner on an OSD, or nil if there is none that has started. A member
// cannot tell that, but a learner asks it only after the primary has started it.
func (s *Source) started(id wire.OSDID) *target {
	if i := slices.IndexFunc(s.targets, func(t *target) bool { return t.id == id }); i >= 0 && s.Set.Role == acting.Member {
		return s.targets[i]
	}
	if q := s.Set.Peer(id); q != nil && q.Learner && q.Confirmed {
		return s.targets[q.Index]
	}
	return nil
}

// OnLearnReq tells a learner where to start, and reports whether it did. A copy starts at the
// committed version: no earlier entry is ever cut, and the later ones are replicated.
func (s *Source) OnLearnReq(from wire.Instance, m *wire.LearnReq) bool {
	q := s.Set.Peer(wire.OSDID(from.Num))
	if q == nil || !q.Learner || !s.mayFill() {
		return false
	}
	t := s.targets[q.Index]
	if q.Instance == from && m.Nonce <= t.nonce {
		return false // the learner has sent a newer request
	}
	r := &wire.LearnStart{PG: s.Set.PG, Interval: s.Set.Interval, Nonce: m.Nonce, Forgot: s.HasForgotten(q.Member, m)}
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
		s.addDedup(r)
	}
	s.Restarted(q)
	q.StartAt(r.From, s.env.Now)
	q.Instance, q.Copied = from, false
	t.nonce, t.byLog, t.wanted, t.sent, t.listed = m.Nonce, r.ByLog || r.Resume, nil, nil, 0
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
	t.listed += RangeNames
	r := &wire.CopyRange{PG: s.Set.PG, Interval: s.Set.Interval, Nonce: m.Nonce, At: s.Log.Last(), After: m.After}
	r.Objects = s.Objects.List(m.After, RangeNames)
	if r.End = len(r.Objects) < RangeNames; !r.End {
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
	t.wanted = nil
	for i, name := range m.Names {
		w := object.Want{Name: name, Part: true}
		if i == 0 {
			w.After = m.After
		}
		t.wanted = append(t.wanted, w)
	}
	s.readNext(t)
}

// onItsWay reports whether a current copy was sent recently. A learner repeats its request when
// copies are slow, and sending them twice would make them slower.
func (s *Source) onItsWay(t *target, w object.Want) bool {
	return slices.ContainsFunc(t.sent, func(c sentCopy) bool {
		return c.name == w.Name && c.after == w.After && s.env.Now-c.at < patienceResends*s.env.ResendNs &&
			!s.Log.Changed(c.name, c.version)
	})
}

// readNext reads the next batch that a learner wants, sends it and continues.
func (s *Source) readNext(t *target) {
	t.wanted = slices.DeleteFunc(t.wanted, func(w object.Want) bool { return s.onItsWay(t, w) })
	if t.reading || len(t.wanted) == 0 {
		return
	}
	class, wants := sched.CopyRead, slices.Clone(t.wanted)
	if s.Set.BelowMinSize() { // clients are waiting for this learner
		class = sched.Urgent
	}
	t.reading = true
	s.Objects.Load(class, wants, batchBytes, func(got []object.Loaded) {
		for i := range got {
			t.wanted = slices.DeleteFunc(t.wanted, func(w object.Want) bool {
				// After a part that is not the last, the learner asks for this object only.
				return w.Name == wants[i].Name && w.After == wants[i].After || got[i].More && s.Set.Role == acting.Primary
			})
			s.send(t, wants[i], &got[i])
		}
		t.reading = false
		s.readNext(t)
	})
}

// copyFee is what an object counts against the copy rate beside its bytes.
const copyFee = 16 << 10

func (s *Source) send(t *target, w object.Want, c *object.Loaded) {
	s.Disk.Copied(c.Bytes() + copyFee)
	if s.Set.Role == acting.Member && (!c.Sound() || c.More) {
		refusal := &wire.CopyObj{PG: s.Set.PG, Interval: s.Set.Interval, More: true, Object: wire.ObjCopy{Name: w.Name}}
		s.env.Out.Send(t.id, refusal)
		return
	}
	if !c.Sound() && s.Repair(c.Name) || c.Err != nil {
		return // the learner asks again
	}
	m := &wire.CopyObj{PG: s.Set.PG, Interval: s.Set.Interval, At: s.Log.Last(), More: c.More, Object: c.ObjCopy}
	if !c.Absent {
		m.After = w.After
	}
	s.env.Stats.Copied++
	s.env.Stats.CopiedBytes += c.Bytes()
	s.env.Out.SendSummed(t.id, m, c.CRC, c.Data)
	t.sent = append(t.sent[max(len(t.sent)-2*MaxOrder, 0):], sentCopy{w.Name, w.After, m.At, s.env.Now})
}
