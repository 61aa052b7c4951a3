package livesim

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/msgr"
)

const (
	latency = 100 * time.Microsecond
	// As msgr sets up TCP: a lost packet is sent again each second, and for so long.
	retransmit, streamTimeout = time.Second, 20 * time.Second
)

// network connects hosts by relays, which delay and withhold bytes as TCP would. An address is
// mem:HOST/SERVICE.
type network struct {
	inner msgr.Network

	mu      sync.Mutex
	cut     map[string]bool
	severed map[[2]string]bool // by sender and receiver
	down    map[string]bool
	delay   map[[2]string]time.Duration // by sender and receiver
	streams map[*stream]struct{}
}

type stream struct {
	hosts     [2]string
	near, far net.Conn
	ended     context.Context
	end       context.CancelFunc
}

func newNetwork() *network {
	return &network{inner: msgr.NewMemory(), cut: map[string]bool{}, down: map[string]bool{},
		severed: map[[2]string]bool{}, delay: map[[2]string]time.Duration{}, streams: map[*stream]struct{}{}}
}

// setCut makes a host lose all packets, or ends that.
func (n *network) setCut(host string, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[host] = cut
}

// setSevered makes a host lose the packets to and from some others, or ends that.
func (n *network) setSevered(host string, others []string, severed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, other := range others {
		n.severed[[2]string{host, other}] = severed
		n.severed[[2]string{other, host}] = severed
	}
}

// setDelay slows the packets from one host to another.
func (n *network) setDelay(from, to string, d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay[[2]string{from, to}] = d
}

// setDown resets the streams of a host and refuses new ones, as when its process is killed.
func (n *network) setDown(host string, down bool) {
	n.mu.Lock()
	n.down[host] = down
	n.mu.Unlock()
	if down {
		n.reset(host)
	}
}

// reset breaks the streams of a host.
func (n *network) reset(host string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for s := range n.streams {
		if s.hosts[0] == host || s.hosts[1] == host {
			s.end()
		}
	}
}

// carry waits until a packet has arrived. It reports false if ctx or the stream's patience ends first.
func (n *network) carry(ctx context.Context, from, to string) bool {
	for waited := time.Duration(0); waited < streamTimeout; waited += retransmit {
		n.mu.Lock()
		lost := n.cut[from] || n.cut[to] || n.severed[[2]string{from, to}]
		wait := latency + n.delay[[2]string{from, to}]
		n.mu.Unlock()
		if lost {
			wait = retransmit
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(wait):
		}
		if !lost {
			return true
		}
	}
	return false
}

func (n *network) relay(s *stream, from, to int, src, dst net.Conn) {
	defer s.end()
	buf := make([]byte, 32<<10)
	for {
		size, err := src.Read(buf)
		if !n.carry(s.ended, s.hosts[from], s.hosts[to]) || err != nil {
			return
		}
		if _, err := dst.Write(buf[:size]); err != nil {
			return
		}
	}
}

// plug is the network as one host sees it.
type plug struct {
	*network
	host string
}

func (p plug) Listen(addr string) (net.Listener, error) { return p.inner.Listen(addr) }

func (p plug) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, _, _ := strings.Cut(strings.TrimPrefix(addr, "mem:"), "/")
	if !p.carry(ctx, p.host, to) {
		return nil, errors.Join(syscall.ETIMEDOUT, ctx.Err())
	}
	ours, near, err := p.pipe(ctx)
	if err != nil {
		return nil, err
	}
	far, err := p.inner.Dial(ctx, addr)
	if err != nil {
		return nil, errors.Join(err, ours.Close(), near.Close())
	}
	s := &stream{hosts: [2]string{p.host, to}, near: near, far: far}
	s.ended, s.end = context.WithCancel(context.Background())
	p.mu.Lock()
	defer p.mu.Unlock()
	p.streams[s] = struct{}{}
	context.AfterFunc(s.ended, func() { p.remove(s) })
	if p.down[p.host] || p.down[to] {
		s.end()
		return nil, syscall.ECONNREFUSED
	}
	go p.relay(s, 0, 1, near, far)
	go p.relay(s, 1, 0, far, near)
	return ours, nil
}

func (n *network) remove(s *stream) {
	_, _ = s.near.Close(), s.far.Close() // memory streams cannot fail to close
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.streams, s)
}

// pipe returns the ends of a buffered stream.
func (n *network) pipe(ctx context.Context) (a, b net.Conn, err error) {
	l, err := n.inner.Listen("mem:")
	if err != nil {
		return nil, nil, err
	}
	if a, err = n.inner.Dial(ctx, l.Addr().String()); err == nil {
		b, err = l.Accept()
	}
	return a, b, errors.Join(err, l.Close())
}
