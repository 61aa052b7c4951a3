package msgr

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"

	"github.com/capstan-fs/capstan/wire"
)

// Errors of a Network that authenticates.
var (
	// ErrDenied is final: the cluster requires a key, and there is none or it was revoked.
	ErrDenied = errors.New("access denied")
	// ErrUntrusted means that one side cannot verify the other: another CA, no TLS, a wrong clock.
	ErrUntrusted = errors.New("authentication failed")
)

// AuthFailed reports whether err will last until somebody corrects a key, an address or a clock.
func AuthFailed(err error) bool { return errors.Is(err, ErrDenied) || errors.Is(err, ErrUntrusted) }

// Guarded is the stream of a Network that authenticates. It adds TLS and the peer's identity to a
// stream, and keeps Flush from blocking. Like any stream of a Conn it has one reader and one writer
// at a time.
type Guarded struct {
	net.Conn
	in  io.Reader
	wr  tryWriter  // of Conn; nil: only blocking writes
	tls *tlsWriter // nil: plain

	identity *wire.Identity
	valid    context.Context
	unwatch  func() bool
	ca       uint64
	unvouch  func() bool
}

// Guard wraps a new stream.
func Guard(nc net.Conn) *Guarded { return &Guarded{Conn: nc, in: readerOf(nc), wr: tryWriterOf(nc)} }

// Peek returns the first byte of the stream without consuming it.
func (g *Guarded) Peek() (byte, error) {
	first := make([]byte, 1)
	if _, err := io.ReadFull(g.in, first); err != nil {
		return 0, err
	}
	g.in = io.MultiReader(bytes.NewReader(first), g.in)
	return first[0], nil
}

// StartTLS does the handshake. side is tls.Client or tls.Server.
func (g *Guarded) StartTLS(side func(net.Conn, *tls.Config) *tls.Conn, cfg *tls.Config) (tls.ConnectionState, error) {
	records := &recordConn{Conn: g.Conn, in: g.in}
	conn := side(records, cfg)
	if err := conn.Handshake(); err != nil {
		return tls.ConnectionState{}, err
	}
	records.buffered = true
	g.in, g.tls = conn, &tlsWriter{conn: conn, records: records, socket: g.wr}
	return conn.ConnectionState(), nil
}

// Admit records who the peer is; nil for a plain stream. When valid ends, the stream is closed.
// So is the session that a server accepted on it, and its Handler gets the context's cause.
func (g *Guarded) Admit(id *wire.Identity, valid context.Context) {
	g.identity, g.valid = id, valid
	g.unwatch = context.AfterFunc(valid, func() { _ = g.Conn.Close() })
}

// Vouch records the generation of the CA that has certified both ends. When trusted ends, the
// stream is closed. Unlike with Admit, a session on it can resume on another stream.
func (g *Guarded) Vouch(ca uint64, trusted context.Context) {
	g.ca, g.unvouch = ca, context.AfterFunc(trusted, func() { _ = g.Conn.Close() })
}

// Deny answers the hello of a peer without a key, which then fails with ErrDenied.
func (g *Guarded) Deny(cluster wire.UUID, reason string) error {
	m, err := hear(newLink(g))
	if err != nil {
		return err
	}
	if h, ok := m.(*wire.Hello); ok && !h.Cluster.IsZero() && h.Cluster != cluster {
		return say(g, &wire.HelloRefused{Code: wire.RefusedCluster, Reason: "it is not of cluster " + h.Cluster.String()})
	}
	return say(g, &wire.HelloRefused{Code: wire.RefusedNoKey, Reason: reason})
}

// Read implements net.Conn.
func (g *Guarded) Read(b []byte) (int, error) { return g.in.Read(b) }

// Write implements net.Conn.
func (g *Guarded) Write(b []byte) (int, error) {
	if g.tls == nil {
		return g.Conn.Write(b)
	}
	for done := 0; done < len(b); {
		n, err := g.tls.write([][]byte{b[done:]})
		done += n
		if err != nil {
			return done, err
		}
	}
	return len(b), nil
}

func (g *Guarded) tryWrite(segs [][]byte) (int, error) {
	switch {
	case g.wr == nil:
		return 0, nil
	case g.tls == nil:
		return g.wr.tryWrite(segs)
	}
	return g.tls.tryWrite(segs)
}

// Close implements net.Conn. It sends no close_notify, which could wait for the peer. Frames
// carry their length, so a truncated one is noticed without it.
func (g *Guarded) Close() error {
	if g.unwatch != nil {
		g.unwatch()
	}
	if g.unvouch != nil {
		g.unvouch()
	}
	return g.Conn.Close()
}

// admission is what the Network has verified about the peer of a stream. It is zero if the Network
// does not authenticate.
type admission struct {
	identity *wire.Identity
	valid    context.Context
	ca       uint64
	from     net.Addr
}

func admissionOf(nc net.Conn) admission {
	if g, ok := nc.(*Guarded); ok {
		return admission{g.identity, g.valid, g.ca, g.RemoteAddr()}
	}
	return admission{}
}

func (a admission) key() wire.KeyID {
	if a.identity == nil {
		return 0
	}
	return a.identity.Key
}

// withdrawn returns why the peer is no longer admitted, or nil.
func (a admission) withdrawn() error {
	if a.valid == nil {
		return nil
	}
	return context.Cause(a.valid)
}

// Identity is the verified identity of the peer, or nil on a plain connection. It never changes.
func (c *Conn) Identity() *wire.Identity { return c.admission.identity }

// CA is the generation of the CA under which the connection was opened.
func (c *Conn) CA() uint64 { return c.admission.ca }

// From is the address of the peer's end of the first stream, or nil if the Network does not authenticate.
func (c *Conn) From() net.Addr { return c.admission.from }

// closeOnWithdrawal ends an accepted session with its admission, also while it has no stream.
func (c *Conn) closeOnWithdrawal() {
	if valid := c.admission.valid; valid != nil {
		stop := context.AfterFunc(valid, c.Close)
		context.AfterFunc(c.sess.ctx, func() { stop() })
	}
}
