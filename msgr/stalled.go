package msgr

import (
	"net"

	"golang.org/x/sys/unix"
)

// Stalled reports whether the peer's host has stopped acknowledging what was sent. It asks TCP, so a
// peer whose process is busy or stopped does not count. It is false for other streams.
func (c *Conn) Stalled() bool {
	c.mu.Lock()
	l := c.link
	c.mu.Unlock()
	if l == nil {
		return false
	}
	nc := l.nc
	if g, ok := nc.(*Guarded); ok {
		nc = g.Conn
	}
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return false
	}
	var info *unix.TCPInfo
	rc, err := tcp.SyscallConn()
	if err == nil {
		err = rc.Control(func(fd uintptr) { info, _ = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	}
	if err != nil || info == nil {
		return false // the socket is closed, which its reader reports
	}
	// Both counts are of timeouts in a row. Probes go up when this host cannot send at all. Where only
	// large packets are lost, acknowledgements still arrive.
	return max(info.Retransmits, info.Probes) >= 2 && info.Last_ack_recv >= 1000 || info.Retransmits >= 3
}
