package auth

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// Enrolment is what a host needs for its configuration.
type Enrolment struct {
	Cluster wire.UUID
	Mons    []clustermap.MonInfo
	Name    string // of the key: a number is appended to a name that was taken
	Key     string // the value of auth_key or auth_daemon_key
}

// Enrol obtains a key with a join token. It tries again until ctx ends while no monitor leads.
// An encrypted server gives the fingerprints of its secrets.
func Enrol(ctx context.Context, inner msgr.Network, token, name string, role wire.Role, diskSecrets ...string) (*Enrolment, error) {
	t, err := ParseToken(token)
	if err != nil {
		return nil, err
	}
	e := &Enrolment{}
	e.Key, err = newKey(func(public []byte) (Issued, error) {
		req := request{Secret: t.secret[:], Name: name, Role: role, Public: public, DiskSecrets: diskSecrets}
		d := dialler{serverName: caLabel(hex.EncodeToString(t.caHash[:])), check: t.checkServer}
		v, err := askLeader(ctx, inner, t.Addrs, d, req)
		e.Mons = v.Mons
		return v.Issued, err
	})
	if err != nil {
		return nil, err
	}
	cred, err := parseCredential(e.Key)
	if err != nil {
		return nil, err
	}
	e.Cluster, e.Name = cred.cluster, cred.identity.Name
	return e, nil
}

// checkServer keeps the token's secret from all but the daemons of the token's cluster.
func (t Token) checkServer(chain []*x509.Certificate) error {
	ca := chain[len(chain)-1]
	if sha256.Sum256(ca.Raw) != t.caHash {
		return fmt.Errorf("%w: the join token is for another cluster, or from before its CA was replaced", msgr.ErrUntrusted)
	}
	_, err := verifyServer(chain[0], ca)
	return err
}

// askLeader repeats askMonitors until ctx ends, and follows the monitors to their leader.
func askLeader(ctx context.Context, inner msgr.Network, addrs []string, d dialler, req request) (verdict, error) {
	var backoff msgr.Backoff
	for {
		v, err := askMonitors(ctx, inner, addrs, d, req)
		if err == nil || msgr.AuthFailed(err) || !backoff.Wait(ctx) {
			return v, err
		}
		addrs = withMons(addrs, v.Mons)
	}
}

// askMonitors asks all monitors at once, so that a dead one delays nothing. It returns the first
// final verdict, or else the most telling failure.
func askMonitors(ctx context.Context, inner msgr.Network, addrs []string, d dialler, req request) (verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	type answer struct {
		verdict
		err error
	}
	answers := make(chan answer, len(addrs))
	for _, addr := range addrs {
		go func() {
			v, err := askMonitor(ctx, inner, addr, d, req)
			if err != nil {
				err = fmt.Errorf("monitor at %s: %w", addr, err)
			}
			answers <- answer{v, err}
		}()
	}
	best := answer{err: errors.New("no monitor address is known")}
	var misdated *verdict
	for range addrs {
		switch a := <-answers; {
		case a.Outcome == accepted && !a.valid():
			misdated = &a.verdict
		case a.Outcome == accepted || a.Final || a.Outcome == denied || len(withMons(addrs, a.Mons)) > len(addrs):
			return a.verdict, a.err
		case a.Outcome == busy || best.Outcome != busy && !msgr.AuthFailed(best.err):
			best = a
		}
	}
	if misdated != nil { // then this host's clock may be the wrong one, and its peers will say so
		return *misdated, nil
	}
	return best.verdict, best.err
}

// valid reports false for a certificate from a monitor whose clock differs too much from this host's.
func (v verdict) valid() bool {
	cert, err := x509.ParseCertificate(v.Issued.Cert)
	return err != nil || checkDates(cert, "") == nil // some answers have none
}

func askMonitor(ctx context.Context, inner msgr.Network, addr string, d dialler, req request) (v verdict, err error) {
	nc, err := inner.Dial(ctx, addr)
	if err != nil {
		// Not wrapped: an OSD takes ECONNREFUSED from a dial as proof that its peer is gone.
		return v, errors.New(err.Error())
	}
	g := msgr.Guard(nc)
	err = bounded(ctx, nc, func() (err error) {
		if err := startClient(g, d, protoCertify); err != nil {
			return err
		}
		if err := send(g, req); err != nil {
			return err
		}
		v, err = receive[verdict](g)
		return err
	})
	switch {
	case errors.Is(err, errHungUp):
		return v, explainHangUp(ctx, inner, addr, err)
	case err != nil:
		return verdict{}, err
	}
	_ = nc.Close()
	return v, v.err()
}
