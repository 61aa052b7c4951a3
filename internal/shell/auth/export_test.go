package auth

import (
	"context"
	"crypto/x509"
	"errors"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/msgr"
)

// Present returns a server's verdict on a key. Unlike Dial, it does not stop at an unknown server.
func Present(ctx context.Context, inner msgr.Network, addr, key string) error {
	own, err := parseCredentials(key)
	if err != nil {
		return err
	}
	nc, err := inner.Dial(ctx, addr)
	if err != nil {
		return err
	}
	defer func() { _ = nc.Close() }() // the verdict has been read by then
	g := msgr.Guard(nc)
	d := dialler{own: own, serverName: own.serverName(), check: func([]*x509.Certificate) error { return nil }}
	if err := startClient(g, d, protoStream); err != nil {
		return err
	}
	v, err := receive[verdict](g)
	return errors.Join(err, v.err())
}

// SignedBy returns a new key pair under the identity of k, as the CA of ring would certify it.
func SignedBy(ring *keyring.Ring, k keyring.Key) (string, error) {
	return newKey(func(public []byte) (Issued, error) {
		k.Public = public
		return sign(ring.CACert, ring.CAKey, k, time.Now(), defaultLifetime)
	})
}
