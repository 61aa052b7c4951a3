package auth

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/conf"
	"github.com/capstan-fs/capstan/internal/monlist"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Network is a msgr.Network with mutual TLS.
type Network struct {
	inner msgr.Network
	own   *renewer
	trust *trust
	log   zerolog.Logger

	authority   *Authority // set in a monitor
	daemonsOnly bool
}

// ToolNetwork secures inner with the key that c has for mounts and tools, or else with its daemon
// key. Without a key it returns inner.
func ToolNetwork(inner msgr.Network, c *conf.Config, log zerolog.Logger) (msgr.Network, error) {
	if c.AuthKey == "" {
		return DaemonNetwork(inner, c, log)
	}
	return newNetwork(inner, c, "auth_key", c.AuthKey, log)
}

// DaemonNetwork secures inner with c's daemon key. Without any key it returns inner.
func DaemonNetwork(inner msgr.Network, c *conf.Config, log zerolog.Logger) (msgr.Network, error) {
	switch {
	case !c.HasKey():
		return inner, nil
	case c.AuthDaemonKey == "":
		return nil, errors.New("the configuration has no auth_daemon_key, and its auth_key cannot run a daemon: enrol this server with `capstan join`")
	}
	n, err := newNetwork(inner, c, "auth_daemon_key", c.AuthDaemonKey, log)
	if err != nil {
		return nil, err
	}
	if id := IdentityOf(n); id.Role != wire.RoleDaemon {
		return nil, fmt.Errorf("auth_daemon_key holds the %v key %q, which cannot run a daemon", id.Role, id.Name)
	}
	return n, nil
}

func newNetwork(inner msgr.Network, c *conf.Config, setting, key string, log zerolog.Logger) (msgr.Network, error) {
	cred, err := parseCredential(key)
	if err != nil {
		return nil, fmt.Errorf("%s is damaged (%w): copy the configuration file again", setting, err)
	}
	if !c.Cluster.IsZero() && c.Cluster != cred.cluster {
		return nil, fmt.Errorf("%s is a key of cluster %v, but the configuration names cluster %v", setting, cred.cluster, c.Cluster)
	}
	t := newTrust(cred.ca, c.AuthOptional)
	monitors := monlist.List{Conf: c, Log: log}.Addrs()
	return &Network{inner: inner, trust: t, log: log, own: &renewer{inner: inner, trust: t, log: log, cred: cred, configured: monitors}}, nil
}

// IdentityOf is the identity with which a network dials, or nil if it is plain.
func IdentityOf(network msgr.Network) *wire.Identity {
	if n, ok := network.(*Network); ok {
		return n.own.current().identity
	}
	return nil
}

// Revocation returns a context that ends when the network learns that its own key was revoked.
func Revocation(network msgr.Network) context.Context {
	if n, ok := network.(*Network); ok {
		return n.trust.validity(IdentityOf(n))
	}
	return context.Background()
}

// Required reports whether the monitors have told the network that the cluster requires keys.
func Required(network msgr.Network) bool {
	n, ok := network.(*Network)
	return ok && n.trust.required()
}

// DaemonsOnly returns a network whose listeners admit no other role.
func DaemonsOnly(network msgr.Network) msgr.Network {
	n, ok := network.(*Network)
	if !ok {
		return network
	}
	narrow := *n
	narrow.daemonsOnly = true
	return &narrow
}

// ObserveMaps takes revocations and the monitors' addresses from the maps. monc calls it.
func (n *Network) ObserveMaps(keys *wire.KeyMap, mons *clustermap.MonMap) {
	if mons != nil {
		n.own.setMons(mons.Mons)
	}
	if keys != nil {
		n.trust.update(keys)
	}
}

// credential returns the key with a certificate for the next handshake.
func (n *Network) credential(ctx context.Context) (*credential, error) {
	if n.authority != nil {
		return n.own.renewLocally(n.authority), nil
	}
	return n.own.get(ctx)
}

// ignoresDates reports whether a peer's certificate may have expired. Monitors need each other to
// renew any certificate, their own included, so they go by the keyring alone among daemons.
func (n *Network) ignoresDates(peer *wire.Identity) bool {
	return n.authority != nil && peer.Role == wire.RoleDaemon
}

// Dial implements msgr.Network.
func (n *Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if err := context.Cause(Revocation(n)); err != nil {
		return nil, err
	}
	conn, err := n.dialTLS(ctx, addr)
	switch {
	case errors.Is(err, msgr.ErrDenied):
		n.trust.withdraw(IdentityOf(n), err)
	case errors.Is(err, errHungUp) && n.trust.allowsPlain():
		return n.dialPlain(ctx, addr)
	case errors.Is(err, errHungUp):
		err = explainHangUp(ctx, n.inner, addr, err)
	}
	return conn, err
}

func (n *Network) dialTLS(ctx context.Context, addr string) (net.Conn, error) {
	own, err := n.credential(ctx)
	if err != nil {
		return nil, err
	}
	nc, err := n.inner.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	var server *wire.Identity
	check := func(chain []*x509.Certificate) (err error) {
		if server, err = n.trust.verifyServer(chain[0]); err != nil || n.ignoresDates(server) {
			return err
		}
		err = checkDates(chain[0], "this host's")
		if err != nil && time.Now().Before(chain[0].NotBefore) { // an expired one may be about to be renewed
			return fmt.Errorf("%w: %w", msgr.ErrUntrusted, err)
		}
		return err
	}
	g := msgr.Guard(nc)
	err = bounded(ctx, nc, func() error {
		if err := startClient(g, own, protoStream, check); err != nil {
			return err
		}
		v, err := receive[verdict](g)
		if err != nil {
			return err
		}
		return v.err()
	})
	if err != nil {
		return nil, err
	}
	g.Admit(server, n.trust.validity(server))
	return g, nil
}

func (n *Network) dialPlain(ctx context.Context, addr string) (net.Conn, error) {
	nc, err := n.inner.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	g := msgr.Guard(nc)
	g.Admit(nil, n.trust.plain.ctx)
	return g, nil
}

// explainHangUp finds out whether the peer that ended a handshake is a daemon without a key.
func explainHangUp(ctx context.Context, inner msgr.Network, addr string, cause error) error {
	probe, err := msgr.DialCaller(ctx, inner, addr, msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool}}, nil)
	if err != nil {
		return cause
	}
	probe.Close()
	return fmt.Errorf("%w: the daemon at %s has no key and does not use TLS, which this host requires", msgr.ErrUntrusted, addr)
}
