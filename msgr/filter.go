package msgr

import (
	"container/list"
	"net"
	"sync"

	"github.com/capstan-fs/capstan/wire"
)

// Screen judges a new peer of a server before accept sees it. The peer is told the error.
type Screen func(c *Conn, from net.Addr) (Filter, error)

// Filter stands between an accepted connection and its Handler.
type Filter interface {
	// Limits returns the limits of received frames, given those of the server.
	Limits(Limits) Limits
	// Receive reports whether the Handler gets the frame. If not, Receive has answered it.
	Receive(*Frame) bool
	// Sending sees each message before it is encoded, and may complete it.
	// It must not use the connection.
	Sending(tid uint64, m wire.Message)
	// Closed is called once, when the connection has ended or accept has refused it.
	Closed()
}

// Size is the frame's length on the wire.
func (f *Frame) Size() int { return f.size }

// screen gives c its filter and its handler, or returns why the peer is refused.
func (s *Server) screen(c *Conn, from net.Addr) *wire.HelloRefused {
	if s.opt.Screen != nil {
		var err error
		if c.filter, err = s.opt.Screen(c, from); err != nil {
			return &wire.HelloRefused{Code: wire.RefusedByUser, Reason: err.Error()}
		}
	}
	if c.handler = s.accept(c); c.handler != nil {
		return nil
	}
	if c.filter != nil {
		c.filter.Closed()
	}
	return &wire.HelloRefused{Code: wire.RefusedByUser, Reason: s.self.String() + " does not accept " + c.peer.String()}
}

func (c *Conn) receiveLimits() Limits {
	if c.filter == nil {
		return c.opt.Limits
	}
	return c.filter.Limits(c.opt.Limits)
}

// filtered moves the frames that pass to the front of batch and returns them. The others stay
// behind them, so that the reader recycles their data.
func (c *Conn) filtered(batch []Frame) []Frame {
	if c.filter == nil {
		return batch
	}
	n := 0
	for i := range batch {
		if !c.filter.Receive(&batch[i]) {
			continue
		}
		if n != i {
			batch[n], batch[i] = batch[i], batch[n]
		}
		n++
	}
	return batch[:n]
}

// maxAwaitedHellos bounds the streams of a server that have not sent their hello. One more closes
// the oldest, so that silent streams cannot lock anybody out.
const maxAwaitedHellos = 4096

type awaitedHellos struct {
	mu      sync.Mutex
	streams list.List // of net.Conn, oldest first
}

// hear reads the first frame of l.
func (a *awaitedHellos) hear(l *link) (wire.Message, error) {
	a.mu.Lock()
	if a.streams.Len() >= maxAwaitedHellos {
		_ = a.streams.Remove(a.streams.Front()).(net.Conn).Close() // its reader reports it
	}
	entry := a.streams.PushBack(l.nc)
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.streams.Remove(entry)
	}()
	return hear(l)
}
