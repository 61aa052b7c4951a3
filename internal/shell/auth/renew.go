package auth

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/monlist"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// renewer holds the credentials of a key. It renews their certificates at half of their lifetime,
// and follows a replacement of the CA.
type renewer struct {
	inner      msgr.Network
	relayed    msgr.Network // to the leader, through the monitor that is dialled
	trust      *trust
	log        zerolog.Logger
	configured []string // monitor addresses
	file       keyFile

	mu       sync.Mutex
	creds    credentials
	streams  map[uint64]streams // by the generation of each CA in creds
	keys     *wire.KeyMap
	mons     []clustermap.MonInfo
	running  *renewal
	tried    time.Time
	follower follower
	holders  map[*TicketHolder]struct{}
}

func newRenewer(inner msgr.Network, c *conf.Config, setting string, t *trust, log zerolog.Logger) (*renewer, error) {
	creds, err := parseCredentials(*keyIn(c, setting))
	if err != nil {
		return nil, fmt.Errorf("%s is damaged (%w): copy the configuration file again", setting, err)
	}
	if cluster := creds[0].cluster; !c.Cluster.IsZero() && c.Cluster != cluster {
		return nil, fmt.Errorf("%s is a key of cluster %v, but the configuration names cluster %v", setting, cluster, c.Cluster)
	}
	r := &renewer{inner: inner, trust: t, log: log, configured: monlist.List{Conf: c, Log: log}.Addrs(),
		file: keyFile{path: c.Path, setting: setting}, keys: &wire.KeyMap{},
		streams: map[uint64]streams{}, holders: map[*TicketHolder]struct{}{}}
	r.relayed = msgr.Relayed(&Network{inner: inner, trust: t, log: log, own: r}, msgr.Peer{Instance: wire.Instance{Kind: wire.KindTool}})
	r.file.seen.Store(&creds)
	r.hold(creds)
	return r, nil
}

// renewal is one attempt, which any number of handshakes wait for.
type renewal struct {
	done chan struct{}
	err  error
}

func (r *renewer) all() credentials {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.creds
}

// current is the oldest credential. All are renewed together.
func (r *renewer) current() *credential { return r.all()[0] }

func (r *renewer) addrs() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return withMons(r.configured, r.mons)
}

func (r *renewer) setMons(mons []clustermap.MonInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mons = mons
}

// lasts reports whether the certificate is valid for more than 1/part of its lifetime.
func lasts(c *credential, part time.Duration) bool { return lastsAt(time.Now(), c, part) }

func lastsAt(now time.Time, c *credential, part time.Duration) bool {
	return now.After(c.cert.NotBefore) && c.cert.NotAfter.Sub(now) > lifetimeOf(c.cert)/part
}

func retryInterval(c *credential) time.Duration { return min(lifetimeOf(c.cert)/10, time.Hour) }

// get returns valid credentials. It waits for the monitors only in the last tenth of the
// lifetime, in which a peer whose clock is ahead could take the certificate for expired.
func (r *renewer) get(ctx context.Context) (credentials, error) {
	r.mu.Lock()
	held, cred := r.creds, r.creds[0]
	usable := lasts(cred, 10)
	if r.running == nil && (!usable || !lasts(cred, 2) && time.Since(r.tried) >= retryInterval(cred)) {
		r.running, r.tried = &renewal{done: make(chan struct{})}, time.Now()
		go r.run(r.running, cred)
	}
	attempt := r.running
	r.mu.Unlock()
	if usable {
		return held, nil
	}
	select {
	case <-ctx.Done():
		return nil, fmt.Errorf("renew the certificate of %q: %w", cred.identity.Name, ctx.Err())
	case <-attempt.done:
	}
	// Monitors without a key cannot renew, but the plain fallback reaches them.
	if attempt.err != nil && checkDates(cred.cert, "") != nil && !r.trust.allowsPlain() {
		return nil, attempt.err
	}
	return r.all(), nil
}

func (r *renewer) dialler(own credentials) dialler {
	return dialler{own: own, serverName: own.serverName(), check: func(chain []*x509.Certificate) error {
		_, _, err := r.trust.verifyServer(own, chain)
		return err
	}}
}

// ask sends one request to the monitors.
func (r *renewer) ask(ctx context.Context, req request) (verdict, error) {
	v, err := askMonitors(ctx, r.inner, r.addrs(), r.dialler(r.all()), req)
	if errors.Is(err, errReplacedCA) && r.reload() {
		return askMonitors(ctx, r.inner, r.addrs(), r.dialler(r.all()), req)
	}
	return v, err
}

// renew gets new certificates from a monitor that has the CA of a generation.
func (r *renewer) renew(ctx context.Context, generation uint64) error {
	v, err := r.ask(ctx, request{CA: generation})
	if err != nil {
		return err
	}
	return r.take(v)
}

func (r *renewer) take(v verdict) error {
	held := r.all()
	next, err := held.accept(v, held[0].generation)
	if err == nil {
		r.install(next)
	}
	return err
}

func (r *renewer) run(attempt *renewal, old *credential) {
	err := r.renew(context.Background(), r.all().newest().generation)
	if err != nil {
		attempt.err = fmt.Errorf("renew the certificate of %q: %w", old.identity.Name, err)
		if lasts(old, 10) { // later on, each dial reports it
			r.log.Warn().Err(attempt.err).Time("expires", old.cert.NotAfter).Msg("certificate not renewed yet")
		}
	}
	r.mu.Lock()
	r.running = nil
	r.mu.Unlock()
	close(attempt.done)
}

// renewLocally is get for a monitor, which keeps an expired certificate until it has the keyring.
// It also takes the next CA from there.
func (r *renewer) renewLocally(a *Authority) credentials {
	held, ring := r.all(), a.mon.Ring()
	if cred := held.newest(); !lastsAt(a.cfg.Now(), held[0], 2) || ring != nil && ring.Newest() > cred.generation {
		if err := r.take(a.answer(cred.cert, request{})); err != nil {
			r.log.Debug().Err(err).Msg("certificate not renewed yet")
		}
	}
	return r.all()
}

// withMons returns the union of addrs and the addresses of mons.
func withMons(addrs []string, mons []clustermap.MonInfo) []string {
	for _, m := range mons {
		if !slices.Contains(addrs, m.Addr) {
			addrs = append(slices.Clip(addrs), m.Addr)
		}
	}
	return addrs
}
