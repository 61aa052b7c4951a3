package mdsim

import (
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// submitOrFail is submit, with the errors of Options.ObjectErrors. They end when the world heals.
func (d *daemon) submitOrFail(op mds.ObjectOp, done func(errno uint32, res []wire.ObjResult)) {
	w := d.w
	kind, _, _ := mds.MetaObject(op.Obj.Name)
	if w.healed || kind == mds.MetaJournal || kind == mds.MetaJournalHead || !w.dice(w.opt.ObjectErrors) {
		d.submit(op, done)
		return
	}
	w.say("mds.%s: an operation on %v will fail", d.name, op.Obj)
	w.res.ObjectErrors++
	// A read that changes nothing takes its place among the operations of the object.
	d.submit(mds.ObjectOp{Obj: op.Obj, Barrier: op.Barrier, Ops: []wire.ObjOp{{Kind: wire.ObjStat}}}, func(uint32, []wire.ObjResult) {
		done(uint32(eIO), nil)
	})
}

// refusedForDamage reports whether such an error excuses a reply. Its request must have changed nothing.
func (w *World) refusedForDamage(m *wire.Reply) bool {
	return errno(m.Errno) == eIO && w.res.ObjectErrors > 0
}
