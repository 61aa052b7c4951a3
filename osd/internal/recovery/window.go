package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// windowBytes is about how much one OSD has requested or received, and not yet installed.
	windowBytes = 64 << 20
	// orderBytes is about the most that one PG takes of the window.
	orderBytes = windowBytes / 4
	// usualCopy is the size assumed for objects before any has arrived.
	usualCopy = 4 << 20
)

// Window limits what all learners of one OSD request at a time, however many primaries could send.
// The learners take turns.
type Window struct {
	reserved uint64
	held     uint64 // bytes that wait for the disk
	queue    []*Learner
}

func (w *Window) wait(l *Learner) {
	if !slices.Contains(w.queue, l) {
		w.queue = append(w.queue, l)
	}
	w.serve()
}

func (w *Window) serve() {
	for len(w.queue) > 0 && w.reserved < windowBytes {
		l := w.queue[0]
		w.queue = w.queue[1:]
		l.order()
	}
}

// request is a learner's CopyGet in progress.
type request struct {
	awaited    []string // objects that have not arrived
	held       []heldCopy
	installing bool   // a job for held is queued
	reserved   uint64 // of the window
	progressAt int64
}

type heldCopy struct {
	msg  *wire.CopyObj
	sums []uint32
}

// patienceResends is how many resend timeouts a silent primary may keep a share of the window.
// A primary sends the same copy again only after that time.
const patienceResends = 10

// order requests the hottest missing objects.
func (l *Learner) order() {
	if !l.started || l.partial != nil || len(l.awaited)+len(l.held) > 0 || len(l.missing) == 0 {
		return // things have changed while it waited for its turn
	}
	n := l.Space.CopyRoom(int(min(max(orderBytes/l.copySize, 1), MaxOrder)))
	if n == 0 {
		return // a later tick tries again
	}
	l.awaited, l.progressAt = l.hottest(n), l.env.Now
	size := uint64(len(l.awaited)) * l.copySize
	l.reserved += size
	l.Window.reserved += size
	l.requestAwaited()
}

func (l *Learner) requestAwaited() {
	l.askedAt = l.env.Now
	l.env.Out.Send(l.Set.Primary, &wire.CopyGet{PG: l.Set.PG, Interval: l.Set.Interval, Names: slices.Clone(l.awaited)})
}

// endOrder returns the learner's share of the window.
func (l *Learner) endOrder() {
	l.Window.reserved -= l.reserved
	l.awaited, l.reserved = nil, 0
}

// OnCopy takes a copy. Sums are those of the blocks of data. The copy waits for the disk's
// scheduler, which is no different from a message that arrives later.
func (l *Learner) OnCopy(m *wire.CopyObj, data []byte, sums []uint32) {
	c := &m.Object
	if l.Set.Role != acting.Learner || !l.started || uint64(len(data)) != c.DataLen() {
		return
	}
	c.Data = data
	l.copySize = max(copyBytes(m), l.copySize-l.copySize/8, 1)
	if i := slices.Index(l.awaited, c.Name); i >= 0 {
		l.awaited = slices.Delete(l.awaited, i, i+1)
		l.askedAt, l.progressAt, l.answered = l.env.Now, l.env.Now, true
	}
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
	})
}

// BeforeEntries installs the held copies if one of these entries would make one of them useless.
func (l *Learner) BeforeEntries(entries []wire.ReplEntry) {
	for i := 0; i < len(entries) && len(l.held) > 0; i++ {
		e, err := pglog.Decode(entries[i].Rec)
		if err == nil && slices.ContainsFunc(l.held, func(h heldCopy) bool { return h.msg.Object.Name == e.Object }) {
			l.installHeld(len(l.held))
		}
	}
}

// installHeld installs the oldest n copies, and goes on if that completes the request.
func (l *Learner) installHeld(n int) {
	batch := l.held[:n]
	l.held = slices.Clone(l.held[n:])
	for _, h := range batch {
		l.Window.held -= copyBytes(h.msg)
		l.install(h.msg, h.sums)
	}
	if l.answered && len(l.awaited)+len(l.held) == 0 {
		l.next()
	}
}

// install installs a copy if it is as new as the log requires.
func (l *Learner) install(m *wire.CopyObj, sums []uint32) {
	c := &m.Object
	switch need, missing := l.missing[c.Name]; {
	case !missing || m.At.Less(need):
	case !l.TakeCopy(c, l.addedBytes(m)):
		l.endOrder()
		l.askedAt, l.answered = l.env.Now, false // a later tick tries again
	case m.More || m.After != "":
		l.installPart(m)
	case l.partial != nil && l.partial.name == c.Name && l.Log.Changed(c.Name, m.At):
		// It predates the parts, and lacks what was applied to them.
	default:
		if l.partial != nil && l.partial.name == c.Name {
			l.partial = nil
		}
		l.copiedAt(m.At)
		delete(l.missing, c.Name)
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
