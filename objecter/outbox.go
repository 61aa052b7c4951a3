package objecter

import (
	"cmp"
	"errors"
	"hash/crc32"
	"sync"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// outbox holds the messages of one line between Objecter.mu, under which their order is decided,
// and the connection, which encodes them.
type outbox struct {
	mu     sync.Mutex
	queued []attempt

	sending sync.Mutex // taken before mu; guards taken
	taken   []attempt  // not yet accepted by the connection
}

// attempt is one sending of an operation.
type attempt struct {
	q   *op
	msg wire.OSDOp
}

func (b *outbox) add(a attempt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queued = append(b.queued, a)
}

// send passes the messages to c in order. It stops at a full connection, so that none overtakes.
func (b *outbox) send(c *msgr.Conn) (refused []*op, err error) {
	b.sending.Lock()
	defer b.sending.Unlock()
	b.mu.Lock()
	b.taken = append(b.taken, b.queued...)
	clear(b.queued)
	b.queued = b.queued[:0]
	b.mu.Unlock()
	done := 0
	for ; done < len(b.taken); done++ {
		e := b.taken[done].send(c)
		err = errors.Join(err, e)
		if errors.Is(e, msgr.ErrFull) || errors.Is(e, msgr.ErrClosed) {
			break
		} else if e != nil {
			refused = append(refused, b.taken[done].q)
		}
	}
	left := copy(b.taken, b.taken[done:])
	clear(b.taken[left:])
	b.taken = b.taken[:left]
	return refused, err
}

func (a *attempt) send(c *msgr.Conn) error {
	q := a.q
	q.encoding.Lock()
	defer q.encoding.Unlock()
	if q.over {
		return nil
	}
	if q.opt.Tickets != nil {
		a.msg.Ticket = cmp.Or(q.opt.Tickets.Ticket(q.obj), a.msg.Ticket)
	}
	if c.Level() < wire.Level7 {
		a.msg.MadeBy = 0
	}
	var few [4][]byte
	data := few[:0]
	for i := range q.ops {
		if len(q.ops[i].Data) > 0 {
			data = append(data, q.ops[i].Data)
		}
	}
	if a.msg.Flags&wire.OSDResent != 0 { // a caller that has given up on Do may have changed the data
		return c.Send(uint64(q.tid), &a.msg, data...)
	}
	return c.SendKnown(uint64(q.tid), &a.msg, q.crc, data...)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// newOp does all that takes time in proportion to the data, before any lock is taken.
func newOp(obj wire.ObjectID, ops []wire.ObjOp, opt Options, done func(Result, error)) *op {
	q := &op{obj: obj, ops: ops, opt: opt, callback: done}
	for i := range ops {
		s := &ops[i]
		s.DataLen = uint32(len(s.Data))
		q.crc = crc32.Update(q.crc, castagnoli, s.Data)
		q.mutates = q.mutates || s.Kind.Mutates()
		q.bytes += len(s.Data)
		if s.Kind == wire.ObjRead {
			q.bytes += int(min(s.Len, wire.MaxOpData))
		}
	}
	return q
}

// done returns the operation's steps to the caller. No lock may be held.
func (q *op) done(r Result, err error) {
	q.encoding.Lock()
	q.over = true
	q.encoding.Unlock()
	q.callback(r, err)
}

// flush sends what is queued on a connected line. No lock may be held.
func (l *line) flush() {
	refused, err := l.out.send(l.conn)
	l.conn.Flush()
	if err == nil {
		return
	}
	o := l.o
	o.mu.Lock()
	if errors.Is(err, msgr.ErrClosed) { // its Closed may have come before dial had taken it
		l.lost()
		return
	}
	for _, q := range refused {
		q.sent = q.sent && q.line != l
	}
	o.armRetry()
	o.mu.Unlock()
}
