package request

import (
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// The rank revokes no lease from the author of a change, so the author's kernel shows the old names
// until the call has returned. A request with ReqHold therefore keeps its locks after its reply, and
// nobody else sees the change before the author does. The hold ends with ChangeApplied, or when every
// timeout that the kernel may have is over.

// maxChangeHolds bounds the holds of a rank. A directory of a mount has one at a time.
const maxChangeHolds = 1 << 16

type holdKey struct {
	client uint64
	tid    wire.Tid
}

type changeHold struct {
	Ref
	until int64
}

type changeHolds struct {
	byKey    map[holdKey]*Request
	expiring []changeHold // by until; some have ended
	due      timer.Timer
}

// HoldsChange reports whether the request will keep its locks after its reply. It is valid from the
// commit on.
func (q *Request) HoldsChange() bool {
	asked := q.Flags&wire.ReqHold != 0 && q.Op.ChangesEntries() && !q.Acknowledged()
	return asked && q.Pos != 0 && !q.completed && len(q.p.holds.byKey) < maxChangeHolds
}

// hold keeps a request that has replied. It outlives its session, as its kernel's timeouts do.
func (p *Pipeline) hold(q *Request) {
	h := &p.holds
	p.account(q)
	q.unpark()
	key := holdKey{q.Session.ID(), q.Tid}
	if earlier := h.byKey[key]; earlier != nil { // a faulty client has used the tid twice
		p.endHold(earlier)
	}
	if h.byKey == nil {
		h.byKey = map[holdKey]*Request{}
	}
	h.byKey[key] = q
	until := p.Env.Now + int64(wire.MaxChangeHold)
	h.expiring = append(h.expiring, changeHold{q.Ref(), until})
	p.Env.Timers.Advance(&h.due, until)
}

func (p *Pipeline) endHold(q *Request) {
	delete(p.holds.byKey, holdKey{q.Session.ID(), q.Tid})
	q.Finish()
}

// OnChangeApplied ends a hold, unless its time has run out.
func (p *Pipeline) OnChangeApplied(s *sessions.Session, tid wire.Tid) {
	if q := p.holds.byKey[holdKey{s.ID(), tid}]; q != nil {
		p.endHold(q)
		p.expireHolds()
	}
}

// expireHolds drops the oldest holds as far as they have ended or are overdue.
func (p *Pipeline) expireHolds() {
	h := &p.holds
	for ; len(h.expiring) > 0; h.expiring = h.expiring[1:] {
		oldest := h.expiring[0]
		if !oldest.Alive() {
			continue
		}
		if oldest.until > p.Env.Now {
			p.Env.Timers.Set(&h.due, oldest.until)
			return
		}
		p.endHold(oldest.Request)
	}
	p.Env.Timers.Stop(&h.due)
}

// ChangeHolder names the client if o keeps its locks for a hold.
func (p *Pipeline) ChangeHolder(o locker.Owner, _ string) []waits.Blocker {
	for _, h := range p.holds.expiring {
		if h.Alive() && h.Locks.Owner == o {
			s := h.Session
			return []waits.Blocker{{Kind: "client", Client: s.Name(), Host: s.Mount(), PID: s.PID(),
				DeadlineMs: max(1, (h.until-p.Env.Now)/1e6), Text: s.Mount() + " to apply its own " + h.String()}}
		}
	}
	return nil
}
