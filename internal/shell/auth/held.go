package auth

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/msgr"
)

// reconnectDelay is how long a process keeps its connection to the monitors after it has got a newer
// CA. Most commands have ended by then, and are not sent twice.
const reconnectDelay = 2 * time.Second

// streams holds the contexts that end the streams which were opened under one CA.
type streams struct {
	all grant // ends with the trust in the CA
	// toMonitors ends once the process has a newer CA. The leading monitor learns from the new
	// connection that the process no longer depends on the old one.
	toMonitors grant
}

// streamsOf returns contexts that have ended if the CA is no longer trusted.
func (r *renewer) streamsOf(c *credential) streams {
	r.mu.Lock()
	defer r.mu.Unlock()
	s, trusted := r.streams[c.generation]
	if !trusted {
		s.all = newGrant()
		s.all.cancel(errRetiredCA)
		s.toMonitors = s.all
	}
	return s
}

// hold replaces the credentials, and closes the streams of the CAs that are gone. r.mu is held.
func (r *renewer) hold(next credentials) {
	for _, c := range next {
		if _, known := r.streams[c.generation]; known {
			continue
		}
		for _, older := range r.creds {
			s := r.streams[older.generation]
			time.AfterFunc(reconnectDelay, func() { s.toMonitors.cancel(errRetiredCA) })
		}
		s := streams{all: newGrant()}
		s.toMonitors.ctx, s.toMonitors.cancel = context.WithCancelCause(s.all.ctx)
		r.streams[c.generation] = s
	}
	for generation, s := range r.streams {
		if next.of(generation) == nil {
			s.all.cancel(errRetiredCA)
			delete(r.streams, generation)
		}
	}
	r.creds = next
}

// accept verifies the answer to a renewal. It leaves out CAs older than oldest, so that trust never
// returns to a CA that was given up.
func (cs credentials) accept(v verdict, oldest uint64) (next credentials, err error) {
	if err := v.err(); err != nil {
		return nil, err
	}
	for _, issued := range v.Issued.all() {
		ca, err := x509.ParseCertificate(issued.CA)
		if err != nil {
			return nil, err
		}
		if generationOf(ca) < oldest {
			continue
		}
		private := cs.newest().private
		if held := cs.of(generationOf(ca)); held != nil {
			private, issued.CA = held.private, held.ca.Raw
		}
		c, err := newCredential(private, issued)
		if err != nil {
			return nil, err
		}
		if err := checkDates(c.cert, "this host's"); err != nil {
			return nil, fmt.Errorf("%w: %w", msgr.ErrUntrusted, err)
		}
		next = append(next, c)
	}
	if next == nil {
		return nil, errors.New("the monitor does not have the cluster's new CA yet")
	}
	return next, nil
}

// install takes new credentials. Of the present ones it keeps those from a newer CA, which a
// monitor that lags may not know, and it drops any CA that has been given up meanwhile.
func (r *renewer) install(next credentials) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if held := r.creds.newest(); held.generation > next.newest().generation {
		next = append(slices.Clip(next), held)
	}
	oldest := r.creds[0].generation
	r.hold(slices.DeleteFunc(slices.Clone(next), func(c *credential) bool { return c.generation < oldest }))
	r.dropRetired()
	c := r.creds[0]
	r.log.Info().Str("key", c.identity.Name).Time("expires", c.cert.NotAfter).Int("cas", len(r.creds)).Msg("certificate renewed")
}

// dropRetired gives up the CAs that the key map no longer lists, unless none would be left. A CA
// that is newer than the map stays. r.mu is held.
func (r *renewer) dropRetired() {
	rest := slices.DeleteFunc(slices.Clone(r.creds), func(c *credential) bool { return r.keys.Retired(c.generation) })
	if len(rest) > 0 && len(rest) < len(r.creds) {
		r.hold(rest)
	}
}
