package msgr

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/capstan-fs/capstan/wire"
)

// A server can relay a stream to another server of its own choice. It admits the dialler like any peer,
// and then only copies bytes. The dialler authenticates again to the far server, which therefore need not
// trust the relay or know of it.

// Relayed returns a Network whose Dial reaches the server to which the one at the address relays; see
// Options.Relay. It dials the relay over network. Its own streams are not yet authenticated.
func Relayed(network Network, self Peer) Network { return relayed{network, self} }

type relayed struct {
	Network
	self Peer
}

// relayedStream hides the methods of a Guarded stream, since another one may be put on top.
type relayedStream struct{ net.Conn }

func (r relayed) Dial(ctx context.Context, addr string) (net.Conn, error) {
	opt := Options{Features: wire.FeatureRelay}.withDefaults()
	l, hello, err := connect(ctx, r.Network, addr, r.self, opt, wire.SessionHello{})
	if errors.Is(err, ErrRefused) { // not wrapped: the far server has refused nothing
		return nil, errors.New(err.Error())
	}
	if err != nil {
		return nil, err
	}
	if hello.Features&wire.FeatureRelay == 0 {
		return nil, errors.Join(fmt.Errorf("msgr: %v does not relay", peerOf(hello)), l.nc.Close())
	}
	return relayedStream{l.nc}, nil // l has buffered nothing, because a dialler speaks first
}

// relay is a stream that a server passes on.
type relay struct {
	near, far net.Conn
	filter    Filter // counts it among the peer's connections; may be nil
}

// openRelay answers a hello that asks for a relay. The caller runs l.relay, also after an error.
func (s *Server) openRelay(l *link, hello *wire.Hello) (err error) {
	c := newConn(s.self, peerOf(hello), s.opt.Features&hello.Features, s.opt)
	c.admission = admissionOf(l.nc)
	r := &relay{near: l.nc}
	l.relay = r
	if s.opt.Screen != nil {
		if r.filter, err = s.opt.Screen(c, l.nc.RemoteAddr()); err != nil {
			return s.refuse(l, &wire.HelloRefused{Code: wire.RefusedByUser, Reason: err.Error()})
		}
	}
	if r.far, err = s.opt.Relay(s.ctx, c); err != nil {
		return s.refuse(l, &wire.HelloRefused{Code: wire.RefusedByUser, Reason: err.Error()})
	}
	answer := helloOf(s.self, s.opt, wire.SessionHello{})
	answer.Features |= wire.FeatureRelay
	return say(l.nc, answer)
}

// run copies until either stream or ctx ends. It holds 32 KiB for each direction, so a slow reader slows
// the writer. Errors need no report: both ends see their stream end.
func (r *relay) run(ctx context.Context) {
	if r.filter != nil {
		defer r.filter.Closed()
	}
	if r.far == nil {
		return
	}
	ended := make(chan struct{}, 2)
	hangUp := func() {
		_ = r.near.Close()
		_ = r.far.Close()
	}
	carry := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		hangUp()
		ended <- struct{}{}
	}
	defer context.AfterFunc(ctx, hangUp)()
	go carry(r.near, r.far)
	go carry(r.far, r.near)
	<-ended
	<-ended
}
