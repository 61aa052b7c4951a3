package access

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// limits bind client keys. Admin and daemon keys are exempt, so that clients cannot lock them out.
type limits struct {
	conns        int // of all client keys and of peers without a key
	connsPerKey  int
	extraConns   int // of busy clients; apart from conns, so that they lock nobody out
	requests     int // unanswered on one connection; above the 100 000 file locks a mount may await
	requestBytes int
}

var defaultLimits = limits{conns: 32768, connsPerKey: 8192, extraConns: 4096, requests: 131072, requestBytes: 1 << 30}

// clientFrames bounds the frames of client keys at each kind of daemon.
var clientFrames = map[wire.Kind]msgr.Limits{
	wire.KindMon: {Front: 64 << 10},
	wire.KindOSD: {Front: 64 << 10, Data: wire.MaxOpData},
	wire.KindMDS: {Front: 16 << 20},
}

// Guard screens the peers of one daemon.
type Guard struct {
	// OnCommand, if set before the first peer, gets each command that was allowed and audited. It must not block.
	OnCommand func(Command)

	daemon    wire.Kind
	limits    limits
	audit     auditLog
	dataPools atomic.Pointer[[]uint32]
	tickets   ticketSource // nil in an open cluster

	mu    sync.Mutex
	conns int
	extra int
	byKey map[wire.KeyID]int
}

// NewGuard returns the guard of a monitor, an OSD or an MDS. It audits whatever the level of log.
func NewGuard(daemon wire.Kind, log zerolog.Logger) *Guard {
	return &Guard{daemon: daemon, limits: defaultLimits, byKey: map[wire.KeyID]int{},
		audit: auditLog{log: log.Level(zerolog.InfoLevel).Sample(nil)}}
}

// SetDataPools names the pools that client keys may use. Until then an OSD admits none of them.
func (g *Guard) SetDataPools(pools ...uint32) { g.dataPools.Store(&pools) }

// Screen is a msgr.Screen.
func (g *Guard) Screen(c *msgr.Conn, from net.Addr) (msgr.Filter, error) {
	p := &peer{guard: g, conn: c, id: c.Identity(), instance: c.Peer().Instance, from: from.String()}
	if p.isClient() && g.daemon == wire.KindOSD && g.dataPools.Load() == nil {
		return nil, fmt.Errorf("%v is starting", c.Self())
	}
	err := p.checkHello()
	if err == nil {
		err = g.connect(p)
	}
	if err != nil {
		g.audit.refusal(p, "connect", err.Error())
		return nil, err
	}
	return p, nil
}

func (g *Guard) connect(p *peer) error {
	if p.id != nil && !p.isClient() {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case p.isExtra() && g.extra >= g.limits.extraConns:
		return fmt.Errorf("this %v has reached its limit of %d extra connections", g.daemon, g.limits.extraConns)
	case p.isExtra():
		p.counted = true
		g.extra++
		return nil
	case g.conns >= g.limits.conns:
		return fmt.Errorf("this %v has reached its limit of %d client connections", g.daemon, g.limits.conns)
	case p.id != nil && g.byKey[p.key()] >= g.limits.connsPerKey:
		return fmt.Errorf("key %q has reached its limit of %d connections to this %v", p.id.Name, g.limits.connsPerKey, g.daemon)
	}
	p.counted = true
	g.conns++
	g.byKey[p.key()]++
	return nil
}

func (g *Guard) disconnect(p *peer) {
	if !p.counted {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if p.isExtra() {
		g.extra--
		return
	}
	g.conns--
	if g.byKey[p.key()]--; g.byKey[p.key()] == 0 {
		delete(g.byKey, p.key())
	}
}
