package objecter

import (
	"slices"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// One goroutine reads a connection and one writes it, so a busy OSD gets several. The open
// operations of an object share a line, which keeps them in order. Extra lines close when idle.
const (
	maxLines = 8
	// busyBytes of unanswered reads and writes make a line busy.
	busyBytes = 512 << 10
	// extraPause follows the failure of an extra line.
	extraPause = 10 * time.Second
)

// object is what the open operations on one object share.
type object struct {
	open       int
	lastChange *op   // the newest that mutates
	line       *line // to the primary
}

func (o *Objecter) allLines() (all []*line) {
	for _, lines := range o.lines {
		all = append(all, lines...)
	}
	return all
}

// drop takes a line out of use. Caller holds mu.
func (l *line) drop() {
	l.dead.Store(true)
	lines := l.o.lines
	if lines[l.id] = slices.DeleteFunc(lines[l.id], func(x *line) bool { return x == l }); len(lines[l.id]) == 0 {
		delete(lines, l.id)
	}
}

// lineFor chooses the first line to d that is not busy, or else the least busy one. Caller holds mu.
func (o *Objecter) lineFor(d clustermap.OSD) *line {
	best, dialing := o.lineTo(d), false
	first, lines := best, o.lines[d.ID]
	for _, l := range lines {
		if l.conn == nil {
			dialing = true
		} else if best.conn == nil || best.load >= busyBytes && l.load < best.load {
			best = l
		}
	}
	// An older OSD would count extra lines against the connections that other mounts need.
	if !dialing && best.load >= busyBytes && len(lines) < maxLines && best.conn.Level() >= wire.Level3 &&
		time.Now().After(first.noExtraUntil) {
		o.addLine(d, true)
	}
	best.used = true
	return best
}

// primaryLine is lineFor, unless the object has a line to d already.
func (o *Objecter) primaryLine(ob *object, d clustermap.OSD) *line {
	if l := ob.line; l == nil || l.id != d.ID || l.dead.Load() {
		ob.line = o.lineFor(d)
	}
	ob.line.used = true
	return ob.line
}

// moveTo makes l, which may be nil, the line of q.
func (q *op) moveTo(l *line) {
	if q.line != nil {
		q.line.open--
		q.line.load -= q.bytes
	}
	q.line = l
	if l != nil {
		l.open++
		l.load += q.bytes
	}
}
