package server

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// clientConn is a client's connection, below TLS.
type clientConn struct {
	net.Conn
	socket syscall.RawConn
	unread atomic.Bool // the client may still be sending a body that was refused
	// keepAtStop is called at the first request. Until then a stop closes the connection, which fasthttp
	// would count as a request in progress.
	keepAtStop func() bool
}

func newClientConn(listening context.Context, tcp *net.TCPConn) (*clientConn, error) {
	socket, err := tcp.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, tcp.Close())
	}
	keep := context.AfterFunc(listening, func() { _ = tcp.CloseRead() }) // it fails only if the connection has ended
	return &clientConn{Conn: tcp, socket: socket, keepAtStop: keep}, nil
}

// belowTLS takes a connection of Listener.
func belowTLS(conn net.Conn) *clientConn {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn()
	}
	return conn.(*clientConn)
}

// Write ends a response that its client has stopped reading, since that keeps a file open.
func (c *clientConn) Write(p []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(stallTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

// hungUp reports whether the client has closed its end. It reads no data, and does not wait.
func (c *clientConn) hungUp() (closed bool) {
	err := c.socket.Control(func(fd uintptr) {
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0)
		closed = err == nil && ready > 0
	})
	return closed || err != nil
}

// Close first discards a refused body. Otherwise the kernel would reset the connection, and a client
// that reads only after it has sent everything would never see the refusal.
func (c *clientConn) Close() error {
	c.keepAtStop()
	if c.unread.Swap(false) {
		c.discard()
	}
	return c.Conn.Close()
}

// discard reads until the client closes, pauses or has had enough time.
func (c *clientConn) discard() {
	const maxPause = 10 * time.Second
	buf := make([]byte, 32<<10)
	for began := time.Now(); time.Since(began) < stallTimeout && c.SetReadDeadline(time.Now().Add(maxPause)) == nil; {
		if _, err := c.Read(buf); err != nil {
			return
		}
	}
}
