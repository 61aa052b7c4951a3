package scrub

import (
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// A copy that has the right version but other content is overwritten in parts, one for each tick,
// because its omap may not fit in a message. The scrub continues afterwards.
//
//	a member's copy:  primary ── CopyObj ──▶ member
//	the primary's:    primary ── CopyGet ──▶ a member with a good copy ── CopyObj ──▶ primary
//
// A part replaces all keys in its range, and the first part also data and xattrs. It applies only
// to its own version. So an interrupted repair leaves a copy that differs less than before.

// largeRepair is one such repair.
type largeRepair struct {
	name  string
	peer  wire.OSDID // receives the parts, or sends them if own
	own   bool       // the primary's copy is the wrong one
	after string     // the last key that is done
	ticks int        // since the last part
}

// maxPartTicks is how long a repair waits for a silent peer or a busy object.
const maxPartTicks = 100

// continueLarge advances the first repair in the queue.
func (s *Scrubber) continueLarge() {
	x := &s.run.large[0]
	q := s.Set.Peer(x.peer)
	switch x.ticks++; {
	case q == nil || q.Learner || x.ticks > maxPartTicks:
		s.endLarge(false)
	case s.Busy(x.name): // an uncommitted state must not spread
	case x.own:
		if x.ticks%10 == 1 {
			s.env.Out.Send(x.peer, &wire.CopyGet{PG: s.Set.PG, Interval: s.Set.Interval, Names: []string{x.name}, After: x.after})
		}
	default:
		s.run.sending++
		s.sendPart(x.peer, x.name, x.after, func(m *wire.CopyObj, damaged bool) {
			s.run.sending--
			if m != nil {
				s.partDone(m)
			} else if damaged {
				s.endLarge(false)
			}
		})
	}
}

// sendPart sends the part after a key, and passes it to then. It sends none if the local copy is
// absent or damaged, or is being written.
func (s *Scrubber) sendPart(to wire.OSDID, name, after string, then func(m *wire.CopyObj, damaged bool)) {
	s.Objects.LoadOne(sched.Scrub, object.Want{Name: name, Part: true, After: after}, func(c *object.Loaded) {
		if damaged := c.Absent || !c.Sound(); damaged || s.Busy(name) {
			then(nil, damaged)
			return
		}
		m := &wire.CopyObj{PG: s.Set.PG, Interval: s.Set.Interval, At: s.Log.Last(), After: after, More: c.More, Object: c.ObjCopy}
		s.env.Out.Send(to, m, c.Data)
		then(m, false)
	})
}

func (s *Scrubber) partDone(m *wire.CopyObj) {
	x := &s.run.large[0]
	x.after, x.ticks = object.LastKey(&m.Object), 0
	if !m.More {
		s.endLarge(true)
	}
}

func (s *Scrubber) endLarge(repaired bool) {
	r := s.run
	if x := r.large[0]; repaired && x.own {
		s.Repairer.Replaced(x.name)
	}
	if repaired {
		r.sum.Mended++
		s.env.Stats.Mended++
	} else {
		r.sum.Unsure++
	}
	r.large = r.large[1:]
}

// OnPartRequest sends the primary a part of this member's copy.
func (s *Scrubber) OnPartRequest(m *wire.CopyGet) {
	if len(m.Names) == 1 && !s.readingPart {
		s.readingPart = true
		s.sendPart(s.Set.Primary, m.Names[0], m.After, func(*wire.CopyObj, bool) { s.readingPart = false })
	}
}

// OnPart takes a part from the primary, or on the primary the part that it has requested. A job
// finds the local keys that the part removes.
func (s *Scrubber) OnPart(from wire.OSDID, m *wire.CopyObj, data []byte) {
	c := &m.Object
	if c.Absent || c.Damaged() || uint64(len(data)) != c.DataLen() || !s.awaits(from, m) {
		return
	}
	c.Data = data
	var change object.Change
	s.Disk.Read(sched.Urgent, func() { change = s.Objects.Overwrite(m) }, func() {
		st, ok := s.Objects.Stat(c.Name)
		if !ok || st.Version != c.Version || !s.awaits(from, m) || !s.TakeSpace(object.CopyGrowth(c)) {
			return
		}
		s.Log.SubmitChange(change)
		if s.Set.Role != acting.Member {
			s.partDone(m)
		}
	})
}

// awaits reports whether this OSD wants a part. A member takes any from its primary.
func (s *Scrubber) awaits(from wire.OSDID, m *wire.CopyObj) bool {
	if s.Set.Role == acting.Member {
		return true
	}
	if s.run == nil || len(s.run.large) == 0 || s.Busy(m.Object.Name) {
		return false
	}
	x := &s.run.large[0]
	return x.own && x.peer == from && x.name == m.Object.Name && x.after == m.After
}
