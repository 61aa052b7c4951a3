package throttle

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A sender's only write of up to lightBytes is no stream, and an application probably waits for it.
// It passes unless a window is exceeded by slackBytes.
const (
	lightBytes = 1 << 20
	slackBytes = 8 << 20
)

// Gate has a window for each OSD, so a slow OSD delays only the writes that it must store. Senders,
// which are named by a K, take turns. The caller limits WaitingBytes.
type Gate[K comparable] struct {
	limits  Limits
	windows map[wire.OSDID]*Window // at most one for each OSD
	senders map[K]*sender[K]       // those with tickets
	turns   []*sender[K]           // those with waiting tickets, the next one first
	waiting int                    // bytes
	changed bool                   // a waiting ticket may have room
}

type sender[K comparable] struct {
	name    K
	tickets int
	waiting []*Ticket[K]
}

// Ticket stands for one write. It ends when all of its OSDs have Stored it, or with Cancel.
type Ticket[K comparable] struct {
	gate       *Gate[K]
	sender     *sender[K]
	bytes      int
	shares     []share // empty once it has ended
	admitted   bool
	admittedAt int64
	wake       func()
}

// share is a ticket's part in the window of one OSD.
type share struct {
	osd     wire.OSDID
	window  *Window
	hadRoom bool // while the ticket was the first in turn
}

// NewGate returns a gate whose windows have these limits.
func NewGate[K comparable](l Limits) *Gate[K] {
	return &Gate[K]{limits: l, windows: map[wire.OSDID]*Window{}, senders: map[K]*sender[K]{}}
}

// WaitingBytes is the size of the writes that are not admitted yet.
func (g *Gate[K]) WaitingBytes() int { return g.waiting }

// Request returns a ticket for a write to one or more OSDs. Unless that is Admitted at once, Dispatch
// calls wake when it is.
func (g *Gate[K]) Request(from K, bytes int, osds []wire.OSDID, now int64, wake func()) *Ticket[K] {
	s := g.senders[from]
	if s == nil {
		s = &sender[K]{name: from}
		g.senders[from] = s
	}
	s.tickets++
	t := &Ticket[K]{gate: g, sender: s, bytes: bytes, wake: wake, shares: make([]share, len(osds))}
	for i, id := range osds {
		if g.windows[id] == nil {
			g.windows[id] = NewWindow(g.limits)
		}
		t.shares[i] = share{osd: id, window: g.windows[id]}
	}
	othersFirst := g.changed && len(g.turns) > 0
	if !othersFirst && t.fits() || t.isLight() {
		t.admit(now)
		return t
	}
	if len(s.waiting) == 0 {
		g.turns = append(g.turns, s)
	}
	s.waiting = append(s.waiting, t)
	g.waiting += bytes
	return t
}

// Dispatch admits the waiting writes that have room.
func (g *Gate[K]) Dispatch(now int64) {
	for g.changed {
		t := g.next()
		if t == nil {
			g.changed = false
			return
		}
		t.dequeue()
		if i := slices.Index(g.turns, t.sender); i >= 0 {
			g.turns = append(slices.Delete(g.turns, i, i+1), t.sender)
		}
		t.admit(now)
		t.wake()
	}
}

// next returns the first ticket in turn that fits, or nil.
func (g *Gate[K]) next() *Ticket[K] {
	if len(g.turns) == 0 {
		return nil
	}
	// Other writes could keep the windows of the first from ever having room at the same time.
	first := g.turns[0].waiting[0]
	for i := range first.shares {
		s := &first.shares[i]
		s.hadRoom = !s.blocks()
	}
	for _, s := range g.turns {
		if i := slices.IndexFunc(s.waiting, (*Ticket[K]).fits); i >= 0 {
			return s.waiting[i]
		}
	}
	return nil
}

func (s share) blocks() bool { return !s.hadRoom && !s.window.HasRoom() }

func (t *Ticket[K]) fits() bool { return !slices.ContainsFunc(t.shares, share.blocks) }

func (t *Ticket[K]) isLight() bool {
	overrun := func(s share) bool { return s.window.used >= s.window.size+slackBytes }
	return t.bytes <= lightBytes && t.sender.tickets == 1 && !slices.ContainsFunc(t.shares, overrun)
}

func (t *Ticket[K]) admit(now int64) {
	t.admitted = true
	t.admittedAt = now
	for _, s := range t.shares {
		s.window.Begin(t.bytes)
	}
}

func (t *Ticket[K]) dequeue() {
	g, s := t.gate, t.sender
	g.waiting -= t.bytes
	s.waiting = remove(s.waiting, t)
	if len(s.waiting) == 0 {
		g.turns = remove(g.turns, s)
	}
}

func remove[T comparable](list []T, x T) []T {
	i := slices.Index(list, x)
	return slices.Delete(list, i, i+1)
}

// Admitted reports whether the write may begin.
func (t *Ticket[K]) Admitted() bool { return t.admitted }

// Ended reports whether the ticket neither waits nor takes room any more.
func (t *Ticket[K]) Ended() bool { return len(t.shares) == 0 }

// Awaited lists the OSDs that have no room for a waiting write.
func (t *Ticket[K]) Awaited() (osds []wire.OSDID) {
	for _, s := range t.shares {
		if s.blocks() {
			osds = append(osds, s.osd)
		}
	}
	return osds
}

// Stored says that an OSD has made an admitted write durable. It may be repeated.
func (t *Ticket[K]) Stored(osd wire.OSDID, now int64) {
	i := slices.IndexFunc(t.shares, func(s share) bool { return s.osd == osd })
	if i < 0 {
		return
	}
	t.shares[i].window.End(t.bytes, now-t.admittedAt)
	t.shares = slices.Delete(t.shares, i, i+1)
	t.gate.changed = true
	if t.Ended() {
		t.leave()
	}
}

// Cancel ends the ticket in any state.
func (t *Ticket[K]) Cancel() {
	switch {
	case t.Ended():
		return
	case t.admitted:
		for _, s := range t.shares {
			s.window.Cancel(t.bytes)
		}
		t.gate.changed = true
	default:
		t.dequeue()
	}
	t.shares = nil
	t.leave()
}

func (t *Ticket[K]) leave() {
	t.sender.tickets--
	if t.sender.tickets == 0 {
		delete(t.gate.senders, t.sender.name)
	}
}
