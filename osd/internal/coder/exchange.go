package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// exchange is a group of requests to holders. It repeats them until they are answered.
type exchange struct {
	c       *Coder
	calls   []*call
	beganAt int64
	closed  bool
	resent  bool
	buffers [][]byte // that only its requests refer to
	// poll is called after each answer and in each tick, until it closes the exchange.
	poll func()
}

// call is one request.
type call struct {
	exchange *exchange
	to       wire.Member
	seq      uint64
	msg      wire.Message
	askedAt  int64
	resendAt int64

	reply *wire.ShardReply
	data  []byte // of the request, and then of the reply
}

func (c *Coder) newExchange() *exchange {
	x := &exchange{c: c, beganAt: c.env.Now}
	c.exchanges = append(c.exchanges, x)
	return x
}

// ask sends the message that build makes for a sequence number.
func (x *exchange) ask(to wire.Member, data []byte, build func(seq uint64) wire.Message) *call {
	s := x.c.Shared
	s.lastSeq++
	k := &call{exchange: x, to: to, seq: s.lastSeq, msg: build(s.lastSeq), data: data, askedAt: x.c.env.Now}
	s.calls[k.seq], x.calls = k, append(x.calls, k)
	k.send()
	return k
}

// send waits as long again as the call has lasted, since a busy holder is the usual reason.
func (k *call) send() {
	e := k.exchange.c.env
	k.resendAt = e.Now + max(4*e.ResendNs, e.Now-k.askedAt)
	if put, ok := k.msg.(*wire.ShardPut); ok {
		e.Out.SendSummed(k.to.ID, put, put.CRC, k.data)
	} else {
		e.Out.Send(k.to.ID, k.msg)
	}
}

func (x *exchange) tick() {
	if x.closed {
		return
	}
	for _, k := range x.calls {
		if e := x.c.env; k.reply == nil && e.Now >= k.resendAt && e.Map.IsUp(k.to) {
			x.resent = true
			k.send()
		}
	}
	x.poll()
}

// awaitsReply reports whether a holder that is up has not answered yet.
func (x *exchange) awaitsReply() bool {
	return slices.ContainsFunc(x.calls, func(k *call) bool { return k.reply == nil && x.c.env.Map.IsUp(k.to) })
}

func (x *exchange) age() int64 { return x.c.env.Now - x.beganAt }

func (x *exchange) close() {
	x.closed = true
	x.freeBuffers()
	for _, k := range x.calls {
		delete(x.c.Shared.calls, k.seq)
	}
	x.c.exchanges = slices.DeleteFunc(x.c.exchanges, func(y *exchange) bool { return y == x })
}

// freeBuffers leaves them to the garbage collector if a request may still be in a send queue.
func (x *exchange) freeBuffers() {
	if !x.resent && !slices.ContainsFunc(x.calls, func(k *call) bool { return k.reply == nil }) {
		for _, b := range x.buffers {
			x.c.env.Out.Free(b)
		}
	}
	x.buffers = nil
}
