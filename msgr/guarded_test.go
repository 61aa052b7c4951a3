package msgr

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// tlsNetwork is TCP with TLS. Its listeners take every peer for the holder of key.
type tlsNetwork struct {
	cfg    *tls.Config
	key    atomic.Uint64
	valid  context.Context
	revoke context.CancelCauseFunc
}

func newTLSNetwork(t testing.TB) *tlsNetwork {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	cert := &x509.Certificate{NotBefore: time.Now(), NotAfter: time.Now()}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, public, private)
	if err != nil {
		t.Fatal(err)
	}
	n := &tlsNetwork{cfg: &tls.Config{InsecureSkipVerify: true, DynamicRecordSizingDisabled: true,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}}
	n.valid, n.revoke = context.WithCancelCause(context.Background())
	return n
}

func (n *tlsNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	nc, err := TCP().Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	g := Guard(nc)
	_, err = g.StartTLS(tls.Client, n.cfg)
	return g, err
}

func (n *tlsNetwork) Listen(addr string) (net.Listener, error) {
	l, err := TCP().Listen(addr)
	return tlsListener{l, n}, err
}

type tlsListener struct {
	net.Listener
	n *tlsNetwork
}

func (l tlsListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	g := Guard(nc)
	_, err = g.StartTLS(tls.Server, l.n.cfg)
	g.Admit(&wire.Identity{Key: wire.KeyID(l.n.key.Load())}, l.n.valid)
	return g, err
}

type closeReporter chan error

func (closeReporter) Frames(*Conn, []Frame)       {}
func (r closeReporter) Closed(_ *Conn, err error) { r <- err }

func TestSessionBelongsToItsKey(t *testing.T) {
	n, closed, ctx := newTLSNetwork(t), make(closeReporter, 1), ctxFor(t)
	s := serve(t, n, "127.0.0.1:0", func(*Conn) Handler { return closed }, Options{})
	attach := func(key uint64, resume bool) error {
		n.key.Store(key)
		l, _, err := connect(ctx, n, s.Addr(), Peer{}, Options{}.withDefaults(), wire.SessionHello{ID: wire.UUID{1}, Resume: resume})
		if err != nil {
			return err
		}
		return l.nc.Close()
	}
	if err := attach(1, false); err != nil {
		t.Fatal(err)
	}
	if err := attach(2, true); !errors.Is(err, ErrUnknownSession) {
		t.Errorf("resume with another key: %v", err)
	}
	if err := attach(1, true); err != nil {
		t.Errorf("resume with the same key: %v", err)
	}
	n.revoke(ErrDenied)
	select {
	case err := <-closed:
		if !errors.Is(err, ErrDenied) {
			t.Errorf("the session ended with %v", err)
		}
	case <-ctx.Done():
		t.Error("a session without a stream outlives its key")
	}
}
