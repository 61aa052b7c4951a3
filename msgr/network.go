package msgr

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Network makes and accepts byte streams.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// unackedTimeout ends a TCP stream whose peer's machine is gone without a word.
const unackedTimeout = 20 * time.Second

// maxRetransmitGap caps TCP's exponential backoff, so that a stream goes on soon after its network
// has returned. It is the lowest value that Linux accepts; kernels before 6.15 accept none.
const maxRetransmitGap = time.Second

// keepAlive probes as often. A dialler that waits for a reply has nothing to retransmit, and would
// not learn that its peer has given the stream up.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: unackedTimeout / 2, Interval: maxRetransmitGap, Count: 10}

type tcp struct{}

// TCP is the network between processes; addresses are host:port.
func TCP() Network { return tcp{} }

func tune(_, _ string, rc syscall.RawConn) error {
	return rc.Control(func(fd uintptr) {
		// Best effort: without it a dead peer is noticed later, by keepalive.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(unackedTimeout.Milliseconds()))
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MAX_MS, int(maxRetransmitGap.Milliseconds()))
	})
}

func (tcp) Listen(addr string) (net.Listener, error) {
	lc := net.ListenConfig{Control: tune} // accepted sockets inherit the options
	lc.SetMultipathTCP(false)             // Go would listen with MPTCP, which refuses them
	return lc.Listen(context.Background(), "tcp", addr)
}

// A dial lasts up to dialAttempts times attemptTimeout. Each attempt has a new source port, which a
// firewall or a bundle of links may treat differently, and starts TCP's backoff anew.
const (
	dialAttempts   = 5
	attemptTimeout = 2 * time.Second
)

func (tcp) Dial(ctx context.Context, addr string) (net.Conn, error) {
	d := net.Dialer{Timeout: attemptTimeout, Control: tune, KeepAliveConfig: keepAlive}
	if _, err := netip.ParseAddrPort(addr); err != nil { // to resolve a name may take longer than an attempt
		d.Timeout *= dialAttempts
		return d.DialContext(ctx, "tcp", addr)
	}
	for attempt := 1; ; attempt++ {
		nc, err := d.DialContext(ctx, "tcp", addr)
		failure, failed := errors.AsType[net.Error](err)
		if !failed || !failure.Timeout() || ctx.Err() != nil || attempt == dialAttempts {
			return nc, err
		}
	}
}
