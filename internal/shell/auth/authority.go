package auth

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// ErrNotLeader means that an edit may or may not have been committed: ask the next leader.
var ErrNotLeader = errors.New("no monitor leads")

// Monitor is what an Authority needs of the monitor that it runs in.
type Monitor interface {
	Ring() *keyring.Ring // the newest applied; nil: none
	Mons() []clustermap.MonInfo
	Leading() bool
	// Commit returns when the edit is applied, with ErrNotLeader or a refusal.
	Commit(keyring.Edit) error
	// MonitorKeys returns the identities of the running monitors by name, nil for one without a key.
	MonitorKeys() map[string]*wire.Identity
	// Monitors connects to every monitor, this one included.
	Monitors() []Peer
	// Peers lists the processes that are connected to this monitor as their leader.
	Peers() []Peer
	// PlainPeers describes the daemons and mounts that are connected without a key.
	PlainPeers() []string
	// Finalized reports whether the keyring may hold what version 0.2.0 cannot read.
	Finalized() bool
	// Server finds a host in the table of servers.
	Server(name string) (Server, bool)
}

// AuthorityConfig configures an Authority.
type AuthorityConfig struct {
	Monitor  Monitor
	Cluster  wire.UUID
	Dir      string        // of the monitor's store
	Seed     string        // path of the SeedFile, which need not exist
	Lifetime time.Duration // of certificates; 0: 30 days
	Log      zerolog.Logger

	Now func() time.Time // for the dates of certificates and tokens; nil: this host's clock

	// AdmitServer, if set, judges the fingerprints of the secrets that encrypt a joining server.
	AdmitServer func(diskSecrets []string) error
}

// Authority is the part of a monitor that manages keys and signs certificates.
type Authority struct {
	cfg  AuthorityConfig
	mon  Monitor
	net  *Network // nil: the monitor has no key
	maps atomic.Pointer[keyMaps]
	file keyMapFile

	// lastGeneral is the epoch before the last edit that was not just about a key of a client or an administrator.
	lastGeneral atomic.Uint64

	leadsSince atomic.Pointer[time.Time]

	editing sync.Mutex // held from the checks of an edit to its commit
	// departed lists what removals of servers have revoked while the keyring could not record it.
	departed []string
}

// keyMaps caches the views of a ring.
type keyMaps struct {
	all, daemons, withSecret *keyring.Roster
}

// NewAuthority also returns the network that the monitor must use in place of its own.
func NewAuthority(network msgr.Network, cfg AuthorityConfig) (*Authority, msgr.Network) {
	cfg.Lifetime = cmp.Or(cfg.Lifetime, defaultLifetime)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	a := &Authority{cfg: cfg, mon: cfg.Monitor, file: keyMapFile{path: filepath.Join(cfg.Dir, "keymap"), log: cfg.Log}}
	n, ok := network.(*Network)
	if !ok {
		return a, network
	}
	a.net = new(*n)
	a.net.authority = a
	a.net.ObserveMaps(a.file.load(), nil)
	return a, a.net
}

// Lead prepares a new leader: it commits the seed if the cluster has no keyring. After an error
// the monitor must not serve.
func (a *Authority) Lead() error {
	if a.net == nil {
		return a.Refresh()
	}
	a.leadsSince.Store(new(time.Now()))
	seed, err := readSeed(a.cfg.Seed)
	if err == nil && !bytes.Equal(seed.CACert, a.net.own.current().ca.Raw) {
		err = fmt.Errorf("%s holds another CA", a.cfg.Seed)
	}
	if a.mon.Ring() == nil {
		if err != nil {
			return fmt.Errorf("the configuration has a key, but the monitors' state has no CA, and none can be loaded: %w", err)
		}
		if err := a.mon.Commit(keyring.Edit{Init: seed}); err != nil {
			return err
		}
	}
	if err := a.Refresh(); err != nil {
		return err
	}
	if err == nil {
		if err := os.Remove(a.cfg.Seed); err != nil && !errors.Is(err, fs.ErrNotExist) {
			a.cfg.Log.Warn().Err(err).Msg("a spare copy of the CA key remains: delete it")
		}
	}
	return nil
}

// Refresh applies the newest keyring to the monitor's own connections. An error means that the
// monitor must stop.
func (a *Authority) Refresh() error {
	ring := a.mon.Ring()
	if a.net != nil {
		a.net.own.renewLocally(a)
	}
	switch {
	case ring == nil:
	case a.net == nil && ring.Required:
		return errors.New("the cluster requires keys, and this monitor's configuration has no auth_daemon_key")
	case a.net == nil:
	case foreign(a.net.own.all(), ring):
		return errors.New("auth_daemon_key is not from this cluster's CA")
	default:
		keys := a.KeyMap(ring, nil)
		a.net.ObserveMaps(keys, &clustermap.MonMap{Mons: a.mon.Mons()})
		a.file.save(keys)
	}
	return nil
}

// foreign reports whether the ring rules out a monitor's credentials. One that replays the log has
// rings from before its CA.
func foreign(own credentials, ring *keyring.Ring) bool {
	return own[0].generation <= ring.Newest() && !trusts(ring, own[0].ca.Raw) && !trusts(ring, own.newest().ca.Raw)
}

// KeyMap is what a subscriber with this identity is told of ring.
func (a *Authority) KeyMap(ring *keyring.Ring, to *wire.Identity) *keyring.Roster {
	switch m := a.views(ring); {
	case to == nil:
		return m.all
	case to.Role == wire.RoleDaemon:
		return m.withSecret
	default:
		return m.daemons
	}
}

func (a *Authority) views(ring *keyring.Ring) *keyMaps {
	m := a.maps.Load()
	if m == nil || m.all.Head().Epoch != ring.Epoch {
		m = &keyMaps{all: ring.Roster(false), daemons: ring.Roster(true)}
		var next [sha256.Size]byte
		if ring.Next != nil {
			next = ticketSecret(ring.Next.Key)
		}
		m.withSecret = m.all.WithSecrets(ticketSecret(ring.CAKey), next)
		a.maps.Store(m)
	}
	return m
}

// Outdates reports whether the holder of a map needs that of ring. Mounts and tools meet only daemons, so the
// many changes of other keys do not concern them. A new leader has only new connections, which get any map.
func (a *Authority) Outdates(ring *keyring.Ring, held *keyring.Roster) bool {
	head := held.Head()
	if ring.Epoch <= head.Epoch {
		return false
	}
	if !head.DaemonsOnly || head.Epoch <= a.lastGeneral.Load() {
		return true
	}
	added, removed := a.views(ring).daemons.Since(held)
	return len(added)+len(removed) > 0
}

// concernsAll reports whether an edit may change what a map of only the daemons' keys says.
func concernsAll(ring *keyring.Ring, e *keyring.Edit) bool {
	switch {
	case e.AddKey != nil:
		return e.AddKey.Identity.Role == wire.RoleDaemon
	case e.Revoke != "":
		k, found := ring.ByName(e.Revoke)
		return !found || k.Identity.Role == wire.RoleDaemon
	}
	return e.Fetched == 0
}

func (a *Authority) commit(e keyring.Edit) error {
	e.Now = a.cfg.Now().UnixMicro()
	ring := a.mon.Ring()
	e.Many = e.AddKey != nil && ring != nil && ring.Len() >= keyring.FewKeys
	if _, err := ring.Apply(&e); err != nil { // keeps refused edits out of the log
		return err
	}
	if ring != nil && concernsAll(ring, &e) {
		a.lastGeneral.Store(ring.Epoch)
	}
	if err := a.mon.Commit(e); err != nil {
		return err
	}
	return a.Refresh()
}

func (a *Authority) addKey(id wire.Identity, public []byte) (Issued, error) {
	if len(public) != ed25519.PublicKeySize {
		return Issued{}, fmt.Errorf("a public key has %d bytes, not %d", ed25519.PublicKeySize, len(public))
	}
	if err := a.commit(keyring.Edit{AddKey: &keyring.Key{Identity: id, Public: public}}); err != nil {
		return Issued{}, err
	}
	return issue(a.mon.Ring(), public, a.cfg.Now(), a.cfg.Lifetime)
}

// addHostKey is addKey under a free name. Hosts may share a name, and one may be enrolled again.
func (a *Authority) addHostKey(id *wire.Identity, public []byte) (Issued, error) {
	if k, ok := a.mon.Ring().ByPublic(public); ok {
		id.Name = k.Identity.Name // the request was sent again
	} else {
		id.Name = a.mon.Ring().FreeName(id.Name)
	}
	return a.addKey(*id, public)
}

// answer serves the holder of a key. It goes by the public key, whose possession the handshake has
// proved, and not by the certificate's signature. So a key from before a replacement of the CA can
// be renewed, and the old CA cannot vouch for another. Any monitor that knows the key can renew it.
func (a *Authority) answer(cert *x509.Certificate, req request) verdict {
	leading, ring := a.mon.Leading(), a.mon.Ring()
	notLeader := verdict{Outcome: busy, Reason: ErrNotLeader.Error(), Mons: a.mon.Mons()}
	if ring == nil || !leading && (req.Leader || req.Saved != 0 || req.Exchange != 0 || req.CA > ring.Newest()) {
		return notLeader
	}
	id, err := statedIdentity(cert)
	if err != nil {
		return refuse(untrusted, "%v", err)
	}
	k, found := ring.ByID(id.Key)
	public := cert.PublicKey.(ed25519.PublicKey)
	proved := found && (bytes.Equal(public, k.Public) ||
		k.Private != nil && ring.Next != nil && bytes.Equal(public, nextPair(ring.Next, id.Key).Public))
	switch {
	case !proved && !leading:
		return notLeader
	case !proved:
		v := refuse(untrusted, "the monitors do not know key %q", id.Name)
		v.Final = true
		if k.Private != nil {
			v.Reason += " in this form: fetch it again with `capstan volume key`"
		}
		return v
	case req.Saved != 0:
		return a.noteSaved(k, req.Saved)
	case req.Exchange != 0:
		return a.exchange(ring, k, req)
	}
	issued, err := issue(ring, k.Public, a.cfg.Now(), a.cfg.Lifetime)
	if err != nil {
		return refuse(busy, "%v", err)
	}
	return verdict{Outcome: accepted, Issued: issued, Mons: a.mon.Mons()}
}

// enrol trades a join token for a key.
func (a *Authority) enrol(req request, from net.Addr) verdict {
	notLeader := verdict{Outcome: busy, Reason: ErrNotLeader.Error(), Mons: a.mon.Mons()}
	if !a.mon.Leading() {
		return notLeader
	}
	a.editing.Lock()
	defer a.editing.Unlock()
	tokens, hash := a.mon.Ring().Tokens, sha256.Sum256(req.Secret)
	i := slices.IndexFunc(tokens, func(t keyring.Token) bool { return t.Hash == hash })
	switch {
	case i < 0 || tokens[i].Expires <= a.cfg.Now().UnixMicro():
		return refuse(denied, "the join token has expired or was revoked: `capstan auth token` on a server prints a new one")
	case tokens[i].ClientOnly && req.Role != wire.RoleClient:
		return refuse(denied, "the join token is for clients only: join with --client")
	case req.Role == wire.RoleAdmin:
		return refuse(denied, "a join token enrols servers and clients, not administrators")
	}
	if req.Role == wire.RoleDaemon && a.cfg.AdmitServer != nil {
		if err := a.cfg.AdmitServer(req.DiskSecrets); err != nil {
			return refuse(denied, "%v", err)
		}
	}
	id := wire.Identity{Name: req.Name, Role: req.Role}
	issued, err := a.addHostKey(&id, req.Public)
	switch {
	case errors.Is(err, ErrNotLeader):
		return notLeader
	case err != nil:
		return refuse(denied, "%v", err)
	}
	a.cfg.Log.Log().Str("command", "join").Str("key", id.Name).Stringer("role", id.Role).
		Str("token", tokens[i].Name()).Stringer("from", from).Str("result", "ok").Msg("audit")
	return verdict{Outcome: accepted, Issued: issued, Mons: a.mon.Mons()}
}
