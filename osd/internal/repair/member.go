package repair

import (
	"errors"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// Report asks the primary to repair this member's copy of an object.
func (r *Repairer) Report(name string) {
	e := r.env
	if at, ok := r.reported[name]; ok && e.Now-at < 4*e.ResendNs {
		return
	}
	if len(r.reported) > maxReported {
		clear(r.reported)
	}
	r.reported[name] = e.Now
	e.Stats.Damaged++
	r.Objects.FindDamage(name, func(lacks wire.Pieces) {
		e.Out.Send(r.Set.Primary, &wire.ObjBad{PG: r.Set.PG, Interval: r.Set.Interval, Name: name, Lacks: lacks})
	})
}

// OnBad sends a member the pieces that it has reported. If they are damaged here too, it repairs
// the primary's copy first, and a later read makes the member report them again.
func (r *Repairer) OnBad(from wire.OSDID, m *wire.ObjBad) {
	if q := r.Set.Peer(from); q == nil || q.Learner || !r.Set.Active || r.Busy(m.Name) || m.Lacks.None() {
		return
	}
	r.SendCopy(sched.Urgent, from, m.Name, m.Lacks, func(err error) {
		if errors.Is(err, errDamaged) {
			r.Repair(m.Name)
		}
	})
}

var (
	errDamaged = errors.New("the primary's copy is damaged")
	errBusy    = errors.New("the object is being written")
)

// SendCopy sends a member the pieces that it lacks, or if it names none, the whole object. Then
// gets object.ErrLarge if that does not fit in a message.
func (r *Repairer) SendCopy(class sched.Class, to wire.OSDID, name string, lacks wire.Pieces, then func(error)) {
	r.Objects.LoadOne(class, object.Want{Name: name, Pieces: lacks}, func(c *object.Loaded) {
		switch patch := c.Patch; {
		case r.Busy(name):
			then(errBusy)
		case c.Err != nil:
			then(c.Err)
		case c.Damaged() || patch && !object.HasPieces(&c.ObjCopy):
			then(errDamaged)
		default:
			r.env.Stats.Mended++
			r.env.Out.Send(to, &wire.ObjMend{PG: r.Set.PG, Interval: r.Set.Interval, At: r.Log.Last(), Patch: patch, Object: c.ObjCopy}, c.Data)
			then(nil)
		}
	})
}

func (r *Repairer) mayBeWrittenSince(m *wire.ObjMend) bool {
	return m.At.Less(r.Log.Tail()) || r.Log.Mentions(m.Object.Name, m.At)
}

// OnMend installs the primary's copy or pieces, unless the object may have been written since.
func (r *Repairer) OnMend(m *wire.ObjMend, data []byte) {
	c := &m.Object
	if r.Set.Role != acting.Member || uint64(len(data)) != c.DataLen() || r.mendOutdated(m) {
		return
	}
	c.Data = data
	switch {
	case m.Patch && r.patch(c):
		r.env.Stats.Healed++
	case !m.Patch && r.TakeSpace(object.CopyGrowth(c)):
		r.env.Stats.Healed++
		r.Log.SubmitChange(object.Install(c))
	}
}
