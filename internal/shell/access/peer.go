package access

import (
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// peer is the msgr.Filter of one connection.
type peer struct {
	guard    *Guard
	conn     *msgr.Conn
	id       *wire.Identity // nil: it has no key
	instance wire.Instance
	from     string
	counted  bool // against the connection limits
	cut      bool // nothing passes any more; used by the reader only

	mu       sync.Mutex
	inFlight map[uint64]request // by tid
	count    int
	bytes    int
}

// request is an audited command, or a request of a client key, that awaits its reply.
type request struct {
	command string        // if it is audited
	meta    *wire.Request // if it is for a rank
	count   int           // a peer may repeat a tid
	bytes   int

	beganMicros int64 // of the command
}

func (p *peer) isClient() bool { return p.id != nil && p.id.Role == wire.RoleClient }

func (p *peer) isExtra() bool { return p.conn.Features()&wire.FeatureExtraConnection != 0 }

func (p *peer) key() wire.KeyID {
	if p.id == nil {
		return 0
	}
	return p.id.Key
}

func (p *peer) Limits(server msgr.Limits) msgr.Limits {
	if p.isClient() {
		return clientFrames[p.guard.daemon]
	}
	return server
}

func (p *peer) Receive(f *msgr.Frame) bool {
	if p.cut {
		return false
	}
	d := p.check(f.Msg)
	if d == nil {
		d = p.begin(f)
	}
	if d == nil {
		return true
	}
	p.guard.audit.refusal(p, describe(f.Msg), d.reason)
	// An error would lose a buffered write. On a new connection the client sends it again, in order.
	overloadsOSD := d.errno == syscall.EBUSY && f.Type == wire.TOSDOp
	if overloadsOSD || p.awaits(f.Tid) || p.conn.Send(f.Tid, d.reply(f.Tid, f.Msg)) != nil {
		p.cut = true
		p.conn.Close()
	}
	return false
}

// awaits reports whether a request with this tid is in flight. A refusal would pass for its reply.
func (p *peer) awaits(tid uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.inFlight[tid].count > 0
}

// begin records a request until its reply is sent.
func (p *peer) begin(f *msgr.Frame) *denial {
	audit := audited(f.Msg)
	if !audit && (!p.isClient() || f.Type != wire.TRequest && f.Type != wire.TOSDOp) {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if most := p.guard.limits; p.count >= most.requests || p.bytes+f.Size() > most.requestBytes {
		return &denial{syscall.EBUSY, fmt.Sprintf("a connection may have %d requests of %d bytes in flight", most.requests, most.requestBytes)}
	}
	r := p.inFlight[f.Tid]
	if audit {
		if r.command != "" {
			p.guard.audit.command(p, r, resultUnknown)
		}
		r.command, r.beganMicros = describe(f.Msg), time.Now().UnixMicro()
	}
	r.meta, _ = f.Msg.(*wire.Request)
	r.count, r.bytes = r.count+1, r.bytes+f.Size()
	p.count, p.bytes = p.count+1, p.bytes+f.Size()
	if p.inFlight == nil {
		p.inFlight = map[uint64]request{}
	}
	p.inFlight[f.Tid] = r
	return nil
}

func (p *peer) end(tid uint64) request {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := p.inFlight[tid]
	delete(p.inFlight, tid)
	p.count, p.bytes = p.count-r.count, p.bytes-r.bytes
	return r
}

func (p *peer) Sending(tid uint64, m wire.Message) {
	if r, ok := m.(*wire.Reply); ok && r.Snap != nil && p.needsSnapTickets() {
		p.addSnapTickets(r.Snap)
	} else if p.needsTickets() {
		p.addTickets(m)
	}
	switch m := m.(type) {
	case *wire.OSDReply, *wire.Redirect, *wire.Parted, *wire.MonNotLeader:
		p.end(tid)
	case *wire.Reply:
		r, errno := p.end(tid), syscall.Errno(m.Errno)
		if r.meta != nil && (errno == syscall.EACCES || errno == syscall.EPERM || errno == syscall.EROFS) {
			p.guard.audit.refusal(p, describe(r.meta), errno.Error())
		}
	case *wire.MonCommandReply:
		p.endCommand(tid, m.Errno, m.Text)
	case *wire.PGScrubReply:
		p.endCommand(tid, m.Errno, m.Text)
	case *wire.AdminReply:
		p.endCommand(tid, 0, m.Error)
	}
}

func (p *peer) endCommand(tid uint64, errno uint32, text string) {
	result := "ok"
	if text != "" {
		result = "failed: " + text
	} else if errno != 0 {
		result = "failed: " + syscall.Errno(errno).Error()
	}
	if r := p.end(tid); r.command != "" {
		p.guard.audit.command(p, r, result)
	}
}

func (p *peer) Closed() {
	p.guard.disconnect(p)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.inFlight {
		if r.command != "" {
			p.guard.audit.command(p, r, resultUnknown)
		}
	}
	p.inFlight = nil
}
