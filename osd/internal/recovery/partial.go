package recovery

import (
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// An omap holds a directory and may be larger than a message or a transaction. A learner receives
// a large one in parts, while clients write to the object.
//
// The parts are from different moments. From the first part on, the learner applies every entry to
// what it has, even an entry that a part already contains. Entries are idempotent, so replaying one
// and all that follow it gives the same state. The object is complete when the log has reached the
// newest part.
//
// Until then the object is missing and has a version that no primary assigns, so that it does not
// pass for a copy after a restart or in another interval.

// partial is an object of which some parts have arrived.
type partial struct {
	name    string
	after   string       // the last key that has arrived
	all     bool         // the last part has arrived
	upto    wire.Version // the end of the primary's log at the newest part
	version wire.Version // of the object, with the entries applied since
}

// partialVersion marks an incomplete object. Intervals begin at 1.
var partialVersion = wire.Version{N: 1}

func (x *partial) raise(v wire.Version) {
	if x.version.Less(v) {
		x.version = v
	}
}

func (l *Learner) installPart(m *wire.CopyObj) {
	c, x := &m.Object, l.partial
	var change object.Change
	switch {
	case m.After != "" && (x == nil || x.name != c.Name || x.after != m.After || x.all):
		return // a duplicate
	case l.Log.Changed(c.Name, m.At):
		l.rest(1) // overtaken by an entry; a later step asks again
		return
	case m.After == "":
		x, change = &partial{name: c.Name}, object.Install(c)
	default:
		change = object.InstallPart(c)
	}
	change.Version = partialVersion
	l.partial, x.all, x.after, x.upto = x, !m.More, object.LastKey(c), m.At
	x.raise(c.Version)
	l.copiedAt(m.At)
	l.env.Stats.CopiedParts++
	l.Log.SubmitChange(change)
}

// applyToPartial applies an entry to the partial object. If it cannot, the copy begins again.
func (l *Learner) applyToPartial(e *pglog.Entry, t *pglog.Txn) {
	c := l.rules.partialChange(e)
	if e.NoMuts || c.Remove || !l.canApply(&c) {
		l.partial = nil
		l.markMissing(e, t)
		return
	}
	l.partial.raise(e.After)
	c.Version = partialVersion
	t.Objs = append(t.Objs, c)
}

// nextPart continues the partial object, if there is one.
func (l *Learner) nextPart() {
	switch primary, x := l.suppliers[0], l.partial; {
	case x == nil || l.partWaits():
	case !x.all:
		if len(primary.awaited) == 0 && l.env.Now >= primary.restsUntil {
			l.request(primary, []string{x.name}, x.after)
		}
	case !l.rules.behindPartial():
		l.partial = nil
		delete(l.missing, x.name)
		l.Log.SubmitChange(object.Change{Name: x.name, Version: x.version})
	}
}
