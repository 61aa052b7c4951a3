package auth

import (
	"cmp"
	"container/list"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// maxHandshakes bounds the connections of a listener that have not authenticated. One more closes
// the oldest, so that idle connections cannot lock anybody out.
const maxHandshakes = 1024

// renewalPatience is how long a handshake waits for a new certificate. Lost monitors may be silent.
const renewalPatience = time.Second

const tlsHandshakeRecord = 0x16

var errAnswered = errors.New("the request was answered")

// listener authenticates connections concurrently. Accept returns only admitted ones.
type listener struct {
	net.Listener
	n        *Network
	refusals zerolog.Logger
	ctx      context.Context
	cancel   context.CancelFunc
	results  chan acceptResult

	mu      sync.Mutex
	pending list.List // of net.Conn, oldest first
}

type acceptResult struct {
	conn net.Conn
	err  error
}

// Listen implements msgr.Network. Outside a monitor, peers wait until ObserveMaps has told which
// keys are revoked.
func (n *Network) Listen(addr string) (net.Listener, error) {
	inner, err := n.inner.Listen(addr)
	if err != nil {
		return nil, err
	}
	l := &listener{Listener: inner, n: n, results: make(chan acceptResult),
		refusals: n.log.Sample(&zerolog.BurstSampler{Burst: 10, Period: time.Minute})}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	if n.trust.allowsPlain() && !n.daemonsOnly {
		context.AfterFunc(n.trust.plain.ctx, func() {
			n.log.Warn().Msg("the cluster requires keys: run `capstan auth require` on this host, if auth_optional is still set in its configuration")
		})
	}
	go l.acceptLoop()
	go l.keepRenewed()
	return l, nil
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case r := <-l.results:
		return r.conn, r.err
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.cancel()
	return l.Listener.Close()
}

// keepRenewed renews the certificate of a server that nobody dials, while the monitors are there.
func (l *listener) keepRenewed() {
	for {
		select {
		case <-l.ctx.Done():
			return
		case <-time.After(retryInterval(l.n.own.current())):
			_, _ = l.n.credential(l.ctx) // the renewer logs failures
		}
	}
}

func (l *listener) acceptLoop() {
	for l.ctx.Err() == nil {
		nc, err := l.Listener.Accept()
		if err != nil {
			l.deliver(acceptResult{err: err}) // the caller backs off
			continue
		}
		l.mu.Lock()
		if l.pending.Len() >= maxHandshakes {
			_ = l.pending.Remove(l.pending.Front()).(net.Conn).Close()
		}
		entry := l.pending.PushBack(nc)
		l.mu.Unlock()
		go func() {
			l.serve(nc)
			l.mu.Lock()
			l.pending.Remove(entry)
			l.mu.Unlock()
		}()
	}
}

func (l *listener) deliver(r acceptResult) bool {
	select {
	case l.results <- r:
		return true
	case <-l.ctx.Done():
		return false
	}
}

func (l *listener) serve(nc net.Conn) {
	ctx, cancel := context.WithTimeout(l.ctx, handshakeTimeout)
	defer cancel()
	g := msgr.Guard(nc)
	err := bounded(ctx, nc, func() error { return l.open(ctx, g) })
	if err == nil && l.deliver(acceptResult{conn: g}) {
		return
	}
	_ = g.Close()
	if msgr.AuthFailed(err) {
		l.refusals.Warn().Err(err).Stringer("from", nc.RemoteAddr()).Msg("connection refused")
	} else if err != nil && !errors.Is(err, errAnswered) {
		l.n.log.Debug().Err(err).Stringer("from", nc.RemoteAddr()).Msg("TLS handshake failed")
	}
}

// open admits g, or returns why it is to be closed.
func (l *listener) open(ctx context.Context, g *msgr.Guarded) error {
	n := l.n
	first, err := g.Peek()
	if err != nil {
		return err
	}
	if n.authority == nil {
		select {
		case <-n.trust.known:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if first != tlsHandshakeRecord {
		return n.admitPlain(g)
	}
	renewing, cancel := context.WithTimeout(ctx, renewalPatience)
	own, err := n.credential(renewing)
	cancel()
	if err != nil {
		own = n.own.all() // the dialler then reports that it has expired, unless it restores the monitors
	}
	cfg := tlsConfig(protoStream, protoCertify)
	cfg.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		return own.forDialler(hello.ServerName).forTLS(), nil
	}
	cfg.ClientAuth = tls.RequestClientCert // crypto/tls verifies possession of the key, judge the rest
	state, err := g.StartTLS(tls.Server, cfg)
	if err != nil {
		return err
	}
	if state.NegotiatedProtocol == protoCertify {
		return n.answerRequest(g, state.PeerCertificates)
	}
	peer, used, v := n.judge(state.PeerCertificates)
	v.Monitor = n.authority != nil && !n.daemonsOnly
	if err := errors.Join(v.err(), send(g, v)); err != nil {
		return err
	}
	g.Admit(peer, n.trust.validity(peer))
	g.Vouch(used.generation, n.own.streamsOf(used).all.ctx)
	return nil
}

func (n *Network) admitPlain(g *msgr.Guarded) error {
	plain := n.trust.plain.ctx
	if plain.Err() != nil {
		return errors.Join(context.Cause(plain), g.Deny(n.own.current().cluster, needKey))
	}
	g.Admit(nil, plain)
	return nil
}

// identify verifies a dialler's certificate, except for its dates. It also returns the server's
// credential from the same CA.
func (n *Network) identify(chain []*x509.Certificate) (id *wire.Identity, own *credential, v verdict) {
	if len(chain) == 0 {
		return nil, nil, refuse(denied, needKey)
	}
	own, err := n.own.all().forPeer(chain)
	if err == nil {
		id, err = verify(chain[0], own.ca)
	}
	switch {
	case err != nil:
		return nil, nil, refuse(untrusted, "%v", err)
	case n.trust.validity(id).Err() != nil:
		return nil, nil, revokedVerdict(id)
	}
	return id, own, verdict{Outcome: accepted}
}

// judge decides whether a dialler gets a stream.
func (n *Network) judge(chain []*x509.Certificate) (*wire.Identity, *credential, verdict) {
	id, own, v := n.identify(chain)
	if id == nil {
		return nil, nil, v
	}
	if n.daemonsOnly && id.Role != wire.RoleDaemon {
		return nil, nil, refuse(untrusted, "this port is for daemons, and key %q has the role %v", id.Name, id.Role)
	}
	if err := checkDatesAt(n.now(), chain[0], "the server's"); err != nil && !n.ignoresDates(id) {
		return nil, nil, refuse(untrusted, "%v", err)
	}
	return id, own, v
}

// answerRequest serves an enrolment or a renewal. It never returns nil.
func (n *Network) answerRequest(g *msgr.Guarded, chain []*x509.Certificate) error {
	req, err := receive[request](g)
	if err != nil {
		return err
	}
	_, _, v := n.identify(chain)
	switch {
	case n.authority == nil || n.daemonsOnly:
		v = refuse(busy, "this is not a monitor's port")
	case req.Secret != nil:
		v = n.authority.enrol(req, g.RemoteAddr())
	case v.Outcome != denied:
		v = n.authority.answer(chain[0], req)
	}
	return cmp.Or(send(g, v), v.err(), errAnswered)
}
