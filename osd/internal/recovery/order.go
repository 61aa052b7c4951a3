package recovery

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A learner requests copies from the primary and from the other members, so that a rebuild reads from
// every disk that has the data. Each of these suppliers has one request at a time. A fast one gets its
// next sooner, and so sends more.
//
// In an active interval a member's log is a prefix of the primary's (I2). So its copy is what the
// primary would have sent a moment earlier. The primary alone sends what is damaged, comes in parts,
// or changes faster than a member follows.

const (
	// patienceResends is how many resend timeouts a silent supplier may keep a request. It sends the
	// same copy again only after that time.
	patienceResends = 10
	// restResends is for how many a member is not asked after that. Members before 0.4.0 never answer.
	restResends = 100
)

// supplier is an OSD that has the PG's objects, with the CopyGet that it has yet to answer.
type supplier struct {
	id      wire.OSDID
	primary bool

	awaited    []string // objects that have not arrived
	after      string   // a request for a further part names the last key that has arrived
	share      uint64   // of the window, for each awaited object
	askedAt    int64
	progressAt int64
	restsUntil int64

	orderedAt int64 // 0 once the first copy of the request has arrived
	delayNs   int64 // the recent mean time until then; 0: unknown
}

// chooseSuppliers lists the primary, and then the other members.
func (l *Learner) chooseSuppliers() {
	s := l.Set
	l.suppliers = []*supplier{{id: s.Primary, primary: true}}
	for _, m := range s.InSync {
		if m.ID != s.Primary {
			l.suppliers = append(l.suppliers, &supplier{id: m.ID})
		}
	}
	l.primaryOnly = map[string]bool{}
}

func (l *Learner) supplier(id wire.OSDID) *supplier {
	for _, s := range l.suppliers {
		if s.id == id {
			return s
		}
	}
	return nil
}

// mayAsk reports whether a supplier may get a request for whole objects. The primary gets none while an
// object comes in parts, because a second such object would displace it.
func (l *Learner) mayAsk(s *supplier) bool {
	sendsParts := s.primary && (l.partial != nil || l.partWaits())
	return len(s.awaited) == 0 && l.env.Now >= s.restsUntil && !sendsParts
}

// coming reports whether a copy of an object is requested, or waits to be installed.
func (l *Learner) coming(name string) bool {
	awaits := func(s *supplier) bool { return slices.Contains(s.awaited, name) }
	return slices.ContainsFunc(l.suppliers, awaits) || l.copyWaits(name) || l.partial != nil && l.partial.name == name
}

// awaitsHead reports whether an object is a layer whose head is missing. A cut write may have moved the last
// good copy of a piece into that layer, and the primary finds the damage only when it reads the head.
func (l *Learner) awaitsHead(name string) bool {
	id, head := wire.ParseLayer(name)
	_, missing := l.missing[head]
	return id != 0 && missing
}

// unordered is the number of missing objects of which no copy is coming, or a little less.
func (l *Learner) unordered() int {
	n := len(l.missing) - len(l.held)
	for _, s := range l.suppliers {
		n -= len(s.awaited)
	}
	return n
}

// order requests the hottest missing objects from the first idle supplier, and from the others as far
// as the window has room.
func (l *Learner) order() {
	for _, s := range l.suppliers {
		if !l.mayAsk(s) {
			continue
		}
		n := l.Space.CopyRoom(l.orderSize(s))
		if n == 0 {
			return // a later tick tries again
		}
		names := l.hottest(n, func(name string) bool {
			return !l.coming(name) && !l.awaitsHead(name) && (s.primary || !l.primaryOnly[name])
		})
		if len(names) == 0 {
			continue
		}
		l.request(s, names, "")
		if !l.Window.hasRoom() {
			return
		}
	}
}

// orderSize is how many objects to request from a supplier. A disk serves its learners in turn, so one
// that has a quicker supplier takes a shorter turn, and leaves the busy disk to those that have none.
func (l *Learner) orderSize(s *supplier) int {
	full := float64(min(orderBytes/l.copySize, MaxOrder))
	speed := 1.0
	for _, other := range l.suppliers {
		if other.delayNs > 0 && other.delayNs < s.delayNs && l.env.Now >= other.restsUntil {
			speed = min(speed, float64(other.delayNs)/float64(s.delayNs))
		}
	}
	return max(int(full*speed*speed*speed), 1)
}

func (l *Learner) request(s *supplier, names []string, after string) {
	s.awaited, s.after, s.share, s.progressAt = names, after, l.copySize, l.env.Now
	s.orderedAt = l.env.Now
	l.Window.reserved += uint64(len(names)) * s.share
	l.ask(s)
}

func (l *Learner) ask(s *supplier) {
	s.askedAt = l.env.Now
	l.env.Out.Send(s.id, &wire.CopyGet{PG: l.Set.PG, Interval: l.Set.Interval, Names: slices.Clone(s.awaited), After: s.after})
}

// arrived takes an object from a supplier's request, if it is part of it.
func (l *Learner) arrived(s *supplier, name string) {
	if i := slices.Index(s.awaited, name); i >= 0 {
		s.awaited = slices.Delete(s.awaited, i, i+1)
		s.askedAt, s.progressAt = l.env.Now, l.env.Now
		l.Window.reserved -= s.share
	}
	if s.orderedAt != 0 {
		delay := l.env.Now - s.orderedAt
		s.delayNs = (3*cmp.Or(s.delayNs, delay) + delay) / 4
		s.orderedAt = 0
	}
}

// endOrder gives a request up, and returns its share of the window.
func (l *Learner) endOrder(s *supplier) {
	l.Window.reserved -= uint64(len(s.awaited)) * s.share
	s.awaited = nil
}

// repeatOrders asks again for what may have been lost, and gives up on silent suppliers.
func (l *Learner) repeatOrders() {
	e := l.env
	for _, s := range l.suppliers {
		switch {
		case len(s.awaited) == 0 || e.Now-s.askedAt < e.ResendNs:
		case e.Now-s.progressAt < patienceResends*e.ResendNs:
			l.ask(s)
		case s.primary:
			l.endOrder(s)
		default:
			l.endOrder(s)
			s.restsUntil = e.Now + restResends*e.ResendNs
		}
	}
}

// rest keeps all suppliers from being asked for a while.
func (l *Learner) rest(ns int64) {
	for _, s := range l.suppliers {
		s.restsUntil = max(s.restsUntil, l.env.Now+ns)
	}
}

// hottest returns the n eligible missing objects that were written last. They come first because
// each further write to them cannot be applied. Only deleted objects precede them, since a full disk has no room
// for the others until those are gone.
func (l *Learner) hottest(n int, eligible func(string) bool) []string {
	order := func(a, b string) int {
		switch va, vb := l.missing[a], l.missing[b]; {
		case l.deleted[a] && !l.deleted[b]:
			return -1
		case l.deleted[b] && !l.deleted[a]:
			return 1
		case vb.Less(va):
			return -1
		case va.Less(vb):
			return 1
		}
		return cmp.Compare(a, b)
	}
	var names []string
	for name := range l.missing { // the order is total, so that of the map does not matter
		if len(names) == n && order(name, names[n-1]) > 0 || !eligible(name) {
			continue
		}
		i, _ := slices.BinarySearchFunc(names, name, order)
		names = slices.Insert(names, i, name)
		names = names[:min(len(names), n)]
	}
	return names
}
