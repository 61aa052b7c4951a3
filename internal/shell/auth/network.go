package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Network is a msgr.Network with mutual TLS.
type Network struct {
	inner msgr.Network
	own   *renewer
	other *renewer // of the auth_key in a daemon's file, which follows a new CA although it is unused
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
	return newNetwork(inner, c, toolKey, log)
}

// DaemonNetwork secures inner with c's daemon key. Without any key it returns inner.
func DaemonNetwork(inner msgr.Network, c *conf.Config, log zerolog.Logger) (msgr.Network, error) {
	switch {
	case !c.HasKey():
		return inner, nil
	case c.AuthDaemonKey == "":
		return nil, errors.New("the configuration has no auth_daemon_key, and its auth_key cannot run a daemon: enrol this server with `capstan join`")
	}
	n, err := newNetwork(inner, c, daemonKey, log)
	if err != nil {
		return nil, err
	}
	if id := IdentityOf(n); id.Role != wire.RoleDaemon {
		return nil, fmt.Errorf("auth_daemon_key holds the %v key %q, which cannot run a daemon", id.Role, id.Name)
	}
	return n, nil
}

func newNetwork(inner msgr.Network, c *conf.Config, setting string, log zerolog.Logger) (msgr.Network, error) {
	t := newTrust(c.AuthOptional)
	own, err := newRenewer(inner, c, setting, t, log)
	if err != nil {
		return nil, err
	}
	n := &Network{inner: inner, trust: t, log: log, own: own}
	if setting == daemonKey && c.AuthKey != "" && c.Path != "" {
		if n.other, err = newRenewer(inner, c, toolKey, t, log); err != nil {
			log.Warn().Err(err).Msg("tools and mounts cannot use this configuration")
		}
	}
	return n, nil
}

// IdentityOf is the identity with which a network dials, or nil if it is plain.
func IdentityOf(network msgr.Network) *wire.Identity {
	if n, ok := network.(*Network); ok {
		return n.own.current().identity
	}
	return nil
}

// DerivedSecret returns a secret for one purpose that only holders of the network's key can compute,
// or nil if it is plain.
func DerivedSecret(network msgr.Network, purpose string) []byte {
	n, ok := network.(*Network)
	if !ok {
		return nil
	}
	mac := hmac.New(sha256.New, n.own.current().private.Seed())
	mac.Write([]byte(purpose))
	return mac.Sum(nil)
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

// ObserveMaps takes revocations, changes of the CA and the monitors' addresses from the maps. monc calls it.
func (n *Network) ObserveMaps(keys *keyring.Roster, mons *clustermap.MonMap) {
	var head *wire.KeyMap
	if keys != nil {
		head = keys.Head()
	}
	for _, r := range []*renewer{n.own, n.other} { // first: listeners admit peers once trust has a map
		if r == nil {
			continue
		}
		if mons != nil {
			r.setMons(mons.Mons)
		}
		r.observe(head)
	}
	if keys != nil {
		n.trust.update(keys)
	}
}

// credential returns the key with a certificate for the next handshake.
func (n *Network) credential(ctx context.Context) (credentials, error) {
	if n.authority != nil {
		return n.own.renewLocally(n.authority), nil
	}
	return n.own.get(ctx)
}

// now is the time by which certificates are judged.
func (n *Network) now() time.Time {
	if n.authority != nil {
		return n.authority.cfg.Now()
	}
	return time.Now()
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
	if errors.Is(err, errReplacedCA) && n.own.reload() {
		conn, err = n.dialTLS(ctx, addr)
	}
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
	var used *credential
	var v verdict
	check := func(chain []*x509.Certificate) (err error) {
		if server, used, err = n.trust.verifyServer(own, chain); err != nil || n.ignoresDates(server) {
			return err
		}
		err = checkDates(chain[0], "this host's")
		if err != nil && time.Now().Before(chain[0].NotBefore) { // an expired one may be about to be renewed
			return fmt.Errorf("%w: %w", msgr.ErrUntrusted, err)
		}
		return err
	}
	g := msgr.Guard(nc)
	err = bounded(ctx, nc, func() (err error) {
		if err := startClient(g, dialler{own: own, serverName: own.serverName(), check: check}, protoStream); err != nil {
			return err
		}
		if v, err = receive[verdict](g); err != nil {
			return err
		}
		return v.err()
	})
	if err != nil {
		return nil, err
	}
	g.Admit(server, n.trust.validity(server))
	if s := n.own.streamsOf(used); v.Monitor && used == own.newest() {
		g.Vouch(used.generation, s.toMonitors.ctx)
	} else {
		g.Vouch(used.generation, s.all.ctx)
	}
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
