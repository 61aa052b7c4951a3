package repair

import (
	"errors"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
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
	e.Out.Send(r.Set.Primary, &wire.ObjBad{PG: r.Set.PG, Interval: r.Set.Interval, Name: name, Lacks: r.Objects.Unreadable(name)})
}

// OnBad sends a member the pieces that it has reported. If they are damaged here too, it repairs
// the primary's copy first, and a later read makes the member report them again.
func (r *Repairer) OnBad(from wire.OSDID, m *wire.ObjBad) {
	if q := r.Set.Peer(from); q == nil || q.Learner || !r.Set.Active || r.Busy(m.Name) {
		return
	}
	if !r.SendPieces(from, m.Name, m.Lacks) && !m.Lacks.None() {
		r.Repair(m.Name)
	}
}

// SendPieces sends a member the pieces that it lacks. It returns false if none is readable.
func (r *Repairer) SendPieces(to wire.OSDID, name string, lacks wire.Pieces) bool {
	c := r.Objects.Pieces(name, lacks)
	if !object.HasPieces(&c) {
		return false
	}
	r.sendMend(to, c, true)
	return true
}

// errDamaged means that the primary's own copy is damaged.
var errDamaged = errors.New("the primary's copy is damaged")

// SendCopy replaces a member's copy of an object. It fails with object.ErrLarge if the object
// does not fit in a message.
func (r *Repairer) SendCopy(to wire.OSDID, name string) error {
	c, err := r.Objects.Copy(name)
	if err != nil {
		return err
	}
	if c.Damaged() {
		return errDamaged
	}
	r.sendMend(to, c, false)
	return nil
}

func (r *Repairer) sendMend(to wire.OSDID, c wire.ObjCopy, patch bool) {
	r.env.Stats.Mended++
	r.env.Out.Send(to, &wire.ObjMend{PG: r.Set.PG, Interval: r.Set.Interval, At: r.Log.Last(), Patch: patch, Object: c}, c.Data)
}

// OnMend installs the primary's copy or pieces, unless the object may have been written since.
func (r *Repairer) OnMend(m *wire.ObjMend, data []byte) {
	c := &m.Object
	stale := m.At.Less(r.Log.Tail()) || r.Log.Mentions(c.Name, m.At)
	if r.Set.Role != acting.Member || uint64(len(data)) != c.DataLen() || stale && !r.env.Fault(env.MendStale) {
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
