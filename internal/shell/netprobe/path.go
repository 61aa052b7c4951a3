package netprobe

import (
	"context"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	probeEvery = time.Second
	// After a loss, probes follow each other closely for a while, so that its share is soon known. Much
	// closer ones would keep the queue of a slow port full by themselves.
	hastyEvery = 75 * time.Millisecond
	hastyFor   = 2 * time.Second

	probeTimeout = 4 * time.Second
	redialPause  = 250 * time.Millisecond
	// A firewall may admit only the connections that it knows, so each is replaced after some time.
	connectionLasts = time.Minute
)

// padding fills two jumbo frames.
var padding = make([]byte, 18<<10)

// path probes one peer.
type path struct {
	net  msgr.Network
	self msgr.Peer
	peer wire.ProbeTarget

	mu       sync.Mutex
	dueSince time.Time // zero: no answer is due
	history  History
}

func (p *path) run(ctx context.Context) {
	for more := true; more; more = sleep(ctx, redialPause) {
		p.probeOnOneConnection(ctx)
	}
}

func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// probeOnOneConnection returns no error: whatever fails, the result is that the peer is silent.
func (p *path) probeOnOneConnection(ctx context.Context) {
	p.expect()
	answers := make(answers, 1)
	dialing, cancel := context.WithTimeout(ctx, probeTimeout)
	c, err := msgr.DialWith(dialing, p.net, p.peer.Addr, p.self, answers, msgr.Options{Features: wire.FeatureProbe})
	cancel()
	if err != nil {
		return
	}
	defer c.Close()
	if c.Peer().Instance != p.peer.Instance {
		return
	}
	var lostAt time.Time
	for dialed := time.Now(); time.Since(dialed) < connectionLasts; {
		p.expect()
		sent := time.Now()
		probeBytes.Add(uint64(len(padding)))
		if c.SendNow(0, &wire.Probe{}, padding) != nil || !answers.await(ctx) {
			return
		}
		if p.answered(c) {
			lostAt = time.Now()
		}
		pause := probeEvery
		if time.Since(lostAt) < hastyFor {
			pause = hastyEvery
		}
		if !sleep(ctx, pause-time.Since(sent)) {
			return
		}
	}
}

func (p *path) expect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dueSince.IsZero() {
		p.dueSince = time.Now()
	}
}

func (p *path) restartWait() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.dueSince.IsZero() {
		p.dueSince = time.Now()
	}
}

func (p *path) answered(c *msgr.Conn) (lostSome bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dueSince = time.Time{}
	return p.history.Add(c)
}

func (p *path) state() wire.LinkState {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.history.State()
	if !p.dueSince.IsZero() {
		s.SilentMs = uint32(min(time.Since(p.dueSince), time.Hour).Milliseconds())
	}
	return s
}

// answers implements msgr.Handler.
type answers chan struct{}

func (a answers) Frames(*msgr.Conn, []msgr.Frame) {
	select {
	case a <- struct{}{}:
	default:
	}
}

func (a answers) Closed(*msgr.Conn, error) { close(a) }

func (a answers) await(ctx context.Context) bool {
	select {
	case _, open := <-a:
		return open
	case <-time.After(probeTimeout):
	case <-ctx.Done():
	}
	return false
}
