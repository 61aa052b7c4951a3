package auth

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
)

// renewer holds the credential of a process and renews its certificate at half of its lifetime.
type renewer struct {
	inner      msgr.Network
	trust      *trust
	log        zerolog.Logger
	configured []string // monitor addresses

	mu      sync.Mutex
	cred    *credential
	mons    []clustermap.MonInfo
	running *renewal
	tried   time.Time
}

// renewal is one attempt, which any number of handshakes wait for.
type renewal struct {
	done chan struct{}
	err  error
}

func (r *renewer) current() *credential {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cred
}

func (r *renewer) setMons(mons []clustermap.MonInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mons = mons
}

// lasts reports whether the certificate is valid for more than 1/part of its lifetime.
func lasts(c *credential, part time.Duration) bool {
	return time.Now().After(c.cert.NotBefore) && time.Until(c.cert.NotAfter) > lifetimeOf(c.cert)/part
}

func retryInterval(c *credential) time.Duration { return min(lifetimeOf(c.cert)/10, time.Hour) }

// get returns a valid credential. It waits for the monitors only in the last tenth of the
// lifetime, in which a peer whose clock is ahead could take the certificate for expired.
func (r *renewer) get(ctx context.Context) (*credential, error) {
	r.mu.Lock()
	cred := r.cred
	usable := lasts(cred, 10)
	if r.running == nil && (!usable || !lasts(cred, 2) && time.Since(r.tried) >= retryInterval(cred)) {
		r.running, r.tried = &renewal{done: make(chan struct{})}, time.Now()
		go r.run(r.running, cred, withMons(r.configured, r.mons))
	}
	attempt := r.running
	r.mu.Unlock()
	if usable {
		return cred, nil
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
	return r.current(), nil
}

func (r *renewer) run(attempt *renewal, old *credential, addrs []string) {
	v, err := askMonitors(context.Background(), r.inner, addrs, old, request{}, func(chain []*x509.Certificate) error {
		_, err := r.trust.verifyServer(chain[0])
		return err
	})
	if err == nil {
		err = r.install(old, v)
	}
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
func (r *renewer) renewLocally(a *Authority) *credential {
	if cred := r.current(); !lasts(cred, 2) {
		if err := r.install(cred, a.renew(cred.identity, cred.cert)); err != nil {
			r.log.Debug().Err(err).Msg("certificate not renewed yet")
		}
	}
	return r.current()
}

func (r *renewer) install(old *credential, v verdict) error {
	if err := v.err(); err != nil {
		return err
	}
	cred, err := newCredential(old.private, Issued{Cert: v.Issued.Cert, CA: old.ca.Raw})
	if err != nil {
		return err
	}
	if err := checkDates(cred.cert, "this host's"); err != nil {
		return fmt.Errorf("%w: %w", msgr.ErrUntrusted, err)
	}
	r.mu.Lock()
	r.cred = cred
	r.mu.Unlock()
	r.log.Info().Str("key", cred.identity.Name).Time("expires", cred.cert.NotAfter).Msg("certificate renewed")
	return nil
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
