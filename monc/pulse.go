package monc

import (
	"math"
	"sync/atomic"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// pulse tells whether the monitor of a connection is alive. Any byte counts, because a large map
// can take longer to arrive than the client would wait for a silent monitor.
type pulse struct {
	conn       *msgr.Conn
	atPing     atomic.Uint64 // the bytes that had arrived at the last ping
	unanswered int           // pings in a row
}

func newPulse(conn *msgr.Conn) *pulse {
	p := &pulse{conn: conn}
	p.atPing.Store(conn.Received())
	return p
}

// silent reports whether nothing has arrived since the last ping. Any goroutine may ask.
func (p *pulse) silent() bool { return p.conn.Received() == p.atPing.Load() }

// ping counts a ping that is about to leave. It reports false if the monitor must be given up.
func (p *pulse) ping() bool {
	if received := p.conn.Received(); p.atPing.Swap(received) != received {
		p.unanswered = 0
	}
	p.unanswered++
	return p.unanswered <= silentPings
}

// askForNoMaps makes a leader answer without the OSDMap and the FSMap. On a connection that has
// subscribed already, it changes nothing.
func askForNoMaps() *wire.MonSubscribe {
	return &wire.MonSubscribe{OSDEpoch: math.MaxInt64, FSEpoch: math.MaxInt64}
}
