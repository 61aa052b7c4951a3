package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// heldCopy has arrived, and waits for the disk.
type heldCopy struct {
	msg  *wire.CopyObj
	sums []uint32
}

func isPart(m *wire.CopyObj) bool { return m.More || m.After != "" }

func (l *Learner) copyWaits(name string) bool {
	return slices.ContainsFunc(l.held, func(h heldCopy) bool { return h.msg.Object.Name == name })
}

func (l *Learner) partWaits() bool {
	return slices.ContainsFunc(l.held, func(h heldCopy) bool { return isPart(h.msg) })
}

// OnCopy takes a copy. Sums are those of the blocks of data. The copy waits for the disk's
// scheduler, which is no different from a message that arrives later.
func (l *Learner) OnCopy(from wire.OSDID, m *wire.CopyObj, data []byte, sums []uint32) {
	c, s := &m.Object, l.supplier(from)
	if l.Set.Role != acting.Learner || s == nil || uint64(len(data)) != c.DataLen() {
		return
	}
	c.Data = data
	l.arrived(s, c.Name)
	need, missing := l.missing[c.Name]
	switch {
	case s.primary || !isPart(m) && !m.At.Less(need):
		l.queueCopy(m, sums)
	case missing:
		l.primaryOnly[c.Name] = true
	}
	if s.primary && m.More { // it sends nothing else until this object is complete
		l.endOrder(s)
	}
	l.next()
}

func (l *Learner) queueCopy(m *wire.CopyObj, sums []uint32) {
	l.copySize = max(copyBytes(m), l.copySize-l.copySize/8, 1)
	l.held = append(l.held, heldCopy{m, sums})
	l.Window.held += copyBytes(m)
	if l.Set.BelowMinSize() || l.Window.held > 2*windowBytes { // clients wait, or sizes were misjudged
		l.installHeld(len(l.held))
	} else {
		l.scheduleInstall()
	}
}

func copyBytes(m *wire.CopyObj) uint64 { return m.Object.DataLen() + object.OmapBytes(m.Object.Omap) }

func (l *Learner) scheduleInstall() {
	if l.installing || len(l.held) == 0 {
		return
	}
	l.installing = true
	l.Disk.Write(sched.CopyWrite, l.Objects.AwaitRoom, func() {
		l.installing = false
		n, size := 0, uint64(0)
		for ; n < len(l.held) && size < batchBytes; n++ {
			size += copyBytes(l.held[n].msg)
		}
		l.installHeld(n)
		l.scheduleInstall()
		l.next()
	})
}

// BeforeEntries installs the held copies if one of these entries would make one of them useless.
func (l *Learner) BeforeEntries(entries []wire.ReplEntry) {
	for i := 0; i < len(entries) && len(l.held) > 0; i++ {
		e, err := pglog.Decode(entries[i].Rec)
		if err == nil && l.copyWaits(e.Object) {
			l.installHeld(len(l.held))
			l.next()
		}
	}
}

// installHeld installs the oldest n copies.
func (l *Learner) installHeld(n int) {
	batch := l.held[:n]
	l.held = slices.Clone(l.held[n:])
	for _, h := range batch {
		l.Window.held -= copyBytes(h.msg)
		l.install(h.msg, h.sums)
	}
}

// install installs a copy if it is as new as the log requires.
func (l *Learner) install(m *wire.CopyObj, sums []uint32) {
	c := &m.Object
	if c.Damaged() {
		l.Objects.KeepGoodPieces(c)
		sums = nil
	}
	switch need, missing := l.missing[c.Name]; {
	case !missing || m.At.Less(need):
	case !l.TakeCopy(c, l.addedBytes(m)):
		l.rest(l.env.ResendNs)
	case isPart(m):
		l.installPart(m)
	case l.partial != nil && l.partial.name == c.Name && l.Log.Changed(c.Name, m.At):
		// It predates the parts, and lacks what was applied to them.
	default:
		if l.partial != nil && l.partial.name == c.Name {
			l.partial = nil
		}
		l.copiedAt(m.At)
		delete(l.missing, c.Name)
		delete(l.primaryOnly, c.Name)
		l.Log.SubmitChange(object.InstallSummed(c, sums))
	}
}

// addedBytes estimates what a copy needs beyond the object that it replaces.
func (l *Learner) addedBytes(m *wire.CopyObj) uint64 {
	c := &m.Object
	old, exists := l.Objects.Stat(c.Name)
	n := c.DataLen() - min(c.DataLen(), old.Allocated)
	if !exists || m.More { // else the copy replaces about as many pairs
		for _, pair := range c.Omap {
			n += uint64(len(pair.Key) + len(pair.Val))
		}
	}
	return n
}
