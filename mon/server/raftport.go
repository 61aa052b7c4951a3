package server

import (
	"cmp"
	"fmt"
	"net"
	"sync"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/msgr"
)

// raftPort is a listener that opens on demand: a monitor needs none until there is a second one.
type raftPort struct {
	ready  chan struct{} // closed by the first open or Close
	mu     sync.Mutex
	inner  net.Listener
	addr   string
	closed bool
}

// open listens on addr, unless the port is open already.
func (p *raftPort) open(network msgr.Network, addr string) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return net.ErrClosed
	}
	if p.inner != nil {
		return nil
	}
	l, err := auth.DaemonsOnly(network).Listen(addr)
	if err != nil {
		return fmt.Errorf("listen for other monitors on %s: %w", addr, err)
	}
	p.inner, p.addr = l, addr
	close(p.ready)
	return nil
}

// Accept implements net.Listener.
func (p *raftPort) Accept() (net.Conn, error) {
	<-p.ready
	if p.inner == nil {
		return nil, net.ErrClosed
	}
	return p.inner.Accept()
}

// Addr implements net.Listener. The address is empty until the port is open.
func (p *raftPort) Addr() net.Addr {
	p.mu.Lock()
	defer p.mu.Unlock()
	return raftAddr(p.addr)
}

// Close implements net.Listener.
func (p *raftPort) Close() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil
	}
	p.closed = true
	if p.inner != nil {
		return p.inner.Close()
	}
	close(p.ready)
	return nil
}

// openRaftPort listens where the configuration says, else where the quorum knows this monitor,
// else on the port after its main one.
func (d *Daemon) openRaftPort() (err error) {
	addr := d.cfg.self().RaftAddr
	for _, m := range d.Quorum() {
		if m.Member == d.member {
			addr = cmp.Or(addr, m.hostPort())
		}
	}
	if addr == "" {
		if addr, err = netaddr.NextPort(d.addr); err != nil {
			return err
		}
	}
	return d.parts.port.open(d.cfg.Net, addr)
}
