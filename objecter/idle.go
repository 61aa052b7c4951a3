package objecter

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// idleTime is how long a connection stays open without use, at least. A client that has once
	// touched each of 1000 OSDs would otherwise keep 90 MiB of buffers, and each OSD as much.
	idleTime = 5 * time.Minute
	// goodbyeTime is how long to wait for the OSD to confirm a goodbye.
	goodbyeTime = 250 * time.Millisecond
	// duplicateTime is how long the first copy of a resent operation may still reach an OSD. TCP
	// gives up on a broken connection much earlier.
	duplicateTime = time.Hour
)

// armIdle has closeIdle run later. Caller holds mu.
func (o *Objecter) armIdle() {
	if o.idle == nil && !o.closed {
		o.idle = time.AfterFunc(idleTime, o.closeIdle)
	}
}

// closeIdle closes the connections that were not used since its last call.
func (o *Objecter) closeIdle() {
	o.mu.Lock()
	o.idle = nil
	for q := o.ops.First(); q != nil; q = q.Next() {
		if q.line != nil {
			q.line.used = true
		}
	}
	for _, a := range o.grants.all() {
		a.mu.Lock()
		if a.line != nil && a.active() { // the OSD ends a reservation with its connection
			a.line.used = true
		}
		a.mu.Unlock()
	}
	var idle []*line
	for _, l := range o.allLines() {
		if !l.used {
			l.drop()
			idle = append(idle, l)
		}
		l.used = false
	}
	if len(o.lines) > 0 {
		o.armIdle()
	}
	hangUp := o.sayGoodbye(idle)
	o.mu.Unlock()
	hangUp()
}

// sayGoodbye tells the OSDs that were sent writes that they may forget the results. Caller holds
// mu, and afterwards calls hangUp to close the connections.
func (o *Objecter) sayGoodbye(lines []*line) (hangUp func()) {
	m := &wire.OSDGoodbye{Answered: o.tid}
	if q := o.ops.First(); q != nil {
		m.Answered = q.tid - 1
	}
	noDuplicates := o.resentAt.IsZero() || time.Since(o.resentAt) > duplicateTime
	var conns []*msgr.Conn
	var told []*line
	for _, l := range lines {
		if l.conn == nil {
			continue
		}
		conns = append(conns, l.conn)
		if l.wrote && noDuplicates && !o.blocked && l.conn.Features()&wire.FeatureGoodbye != 0 && l.conn.Send(0, m) == nil {
			told = append(told, l)
		}
	}
	return func() {
		for _, c := range conns {
			c.Flush()
		}
		ctx, cancel := context.WithTimeout(context.Background(), goodbyeTime)
		defer cancel()
		for _, l := range told {
			select {
			case <-l.ended:
			case <-ctx.Done():
			}
		}
		for _, c := range conns {
			c.Close()
		}
	}
}
