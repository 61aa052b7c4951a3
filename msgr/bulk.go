package msgr

import (
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// SendShared is Send of a message with a large field of bytes that many connections send. The
// field's contents are written from where they are, so the caller must never change them. A session
// keeps a copy as usual.
func (c *Conn) SendShared(tid uint64, m wire.Message, field *[]byte) error {
	h := headerOf(tid, m, nil)
	if len(*field) > inlineData {
		h.shared = field
	}
	return c.sendHeader(&h, m, nil)
}

// sharedFrame queues a message in three segments, of which the second is h.shared.
func (q *queue) sharedFrame(h *header, m wire.Message) int {
	before, after := wire.AppendAround(make([]byte, headerSize), m, h.shared, h.level)
	h.frontLen = uint32(len(before) - headerSize + len(*h.shared) + len(after))
	h.sealParts(before, before[headerSize:], *h.shared, after)
	q.appendSegment(before)
	q.appendSegment(*h.shared)
	if len(after) > 0 {
		q.appendSegment(after)
	}
	return h.size()
}

// Undelivered is Queued plus the bytes that TCP holds until the peer's host acknowledges them.
func (c *Conn) Undelivered() int {
	queued := c.Queued() // first, so that bytes on their way into the socket are not missed
	socket := c.currentLink().socket()
	if socket == nil {
		return queued
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return queued
	}
	held := 0
	ask := func(fd uintptr) { held, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }
	if raw.Control(ask) != nil || err != nil { // the socket is closed, which its reader reports
		return queued
	}
	return queued + held
}

// Received counts the bytes that have arrived on the present stream, including those of a frame that
// is not complete yet.
func (c *Conn) Received() uint64 {
	if l := c.currentLink(); l != nil {
		return l.rd.received.Load()
	}
	return 0
}
