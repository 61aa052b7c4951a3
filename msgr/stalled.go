package msgr

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// watchEvery is the time between two checks of a watched stream.
	watchEvery = 500 * time.Millisecond
	// deadChecks in a row must find a stream stalled before it is given up.
	deadChecks = 3
	// watchedIdle is the silence after which TCP probes the peer of a watched stream. Otherwise a side
	// that only waits would not learn that the peer's messages no longer arrive.
	watchedIdle = time.Second
)

var errDeadStream = errors.New("the peer's host acknowledges nothing")

// Stalled reports whether the peer's host has stopped acknowledging what was sent, or a session is
// between two streams. It goes by TCP, so a peer whose process is busy or stopped does not count, and
// no other kind of stream stalls. On a watched connection it takes no lock and makes no system call.
func (c *Conn) Stalled() bool {
	if c.streamless.Load() {
		return true
	}
	if c.watchdog.on.Load() {
		return c.watchdog.stalls.Load() > 0
	}
	return stalled(c.currentLink().socket())
}

// Watch sets whether a stream that stays stalled is ended, about 2 s after its last acknowledgement.
// A session then dials another stream, and any other connection is closed. Watching an idle stream
// costs a packet a second. DialSession turns it on.
func (c *Conn) Watch(on bool) {
	w := &c.watchdog
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.on.Swap(on) != on {
		w.restart(c)
	}
}

// watchdog checks the stream of a watched Conn.
type watchdog struct {
	on     atomic.Bool
	stalls atomic.Int32 // the last checks that found the stream stalled

	mu    sync.Mutex // taken before Conn.mu; held for each change of the fields
	round uint64     // counts restarts; a check of an earlier round does nothing
}

// streamChanged follows a session to its next stream.
func (w *watchdog) streamChanged(c *Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.on.Load() {
		w.restart(c)
	}
}

func (w *watchdog) restart(c *Conn) {
	w.round++
	w.stalls.Store(0)
	l := c.currentLink()
	socket := l.socket()
	if socket == nil {
		return
	}
	idle := keepAlive.Idle
	if w.on.Load() {
		idle = watchedIdle
		w.check(c, l)
	}
	_ = socket.SetKeepAlivePeriod(idle) // fails if the socket is closed, which its reader reports
}

// check repeats itself until l or the round ends. The caller holds mu.
func (w *watchdog) check(c *Conn, l *link) {
	select {
	case <-l.done:
		return
	default:
	}
	if !stalled(l.socket()) {
		w.stalls.Store(0)
	} else if w.stalls.Add(1) >= deadChecks {
		c.abandon(l)
		return
	}
	round := w.round
	time.AfterFunc(untilCheck(time.Since(processStart)), func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.round == round {
			w.check(c, l)
		}
	})
}

var processStart = time.Now()

// untilCheck lets the checks of all streams coincide, so that they wake the process only once.
func untilCheck(now time.Duration) time.Duration {
	return (now + watchEvery).Round(watchEvery) - now
}

// abandon ends a dead stream. It discards what the kernel still holds, which could otherwise arrive
// long after its copy on the next stream.
func (c *Conn) abandon(l *link) {
	c.opt.Log.Info().Stringer("peer", c.peer).Err(errDeadStream).Msg("giving up a TCP stream")
	l.discardAtClose(true)
	c.breakLink(l, errDeadStream)
}

// discardAtClose chooses whether the end of a TCP stream drops what the kernel has not delivered.
func (l *link) discardAtClose(discard bool) {
	seconds := -1
	if discard {
		seconds = 0
	}
	if socket := l.socket(); socket != nil {
		_ = socket.SetLinger(seconds) // fails if the socket is closed already
	}
}

func (c *Conn) currentLink() *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link
}

// socket returns nil if l is nil or no TCP stream.
func (l *link) socket() *net.TCPConn {
	if l == nil {
		return nil
	}
	nc := l.nc
	if g, ok := nc.(*Guarded); ok {
		nc = g.Conn
	}
	socket, _ := nc.(*net.TCPConn)
	return socket
}

// StreamStats is what the kernel knows of a TCP stream. It does not depend on how busy the processes at
// its ends are. The counts wrap around.
type StreamStats struct {
	Sent      uint32 // segments with data
	Lost      uint32 // those that were sent again; it falls when one turns out to have been only late
	RoundTrip time.Duration
}

// StreamStats describes the present stream. ok is false if that is no open TCP stream.
func (c *Conn) StreamStats() (_ StreamStats, ok bool) {
	info := tcpInfo(c.currentLink().socket())
	if info == nil {
		return StreamStats{}, false
	}
	return StreamStats{info.Data_segs_out, info.Total_retrans - info.Dsack_dups, time.Duration(info.Rtt) * time.Microsecond}, true
}

// tcpInfo returns nil if there is no socket or it is closed, which its reader reports.
func tcpInfo(socket *net.TCPConn) (info *unix.TCPInfo) {
	if socket == nil {
		return nil
	}
	rc, err := socket.SyscallConn()
	if err != nil {
		return nil
	}
	get := func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) }
	if rc.Control(get) != nil || err != nil {
		return nil
	}
	return info
}

func stalled(socket *net.TCPConn) bool {
	info := tcpInfo(socket)
	if info == nil {
		return false
	}
	// Both counts are of timeouts in a row. Probes go up when the stream is idle, or this host cannot send
	// at all. Where only large packets are lost, acknowledgements still arrive.
	return max(info.Retransmits, info.Probes) >= 2 && info.Last_ack_recv >= 1000 || info.Retransmits >= 3
}
