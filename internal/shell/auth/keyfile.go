package auth

import (
	"context"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
)

// The settings that hold a key.
const (
	toolKey   = "auth_key"
	daemonKey = "auth_daemon_key"
)

func keyIn(c *conf.Config, setting string) *string {
	if setting == daemonKey {
		return &c.AuthDaemonKey
	}
	return &c.AuthKey
}

// keyFile is the setting that a key was loaded from. It is written only when the CA changes.
type keyFile struct {
	path    string // empty: the configuration has no file
	setting string
	seen    atomic.Pointer[credentials] // what it held last
}

func (f *keyFile) behind(cs credentials) bool { return f.path != "" && f.seen.Load().behind(cs) }

// load returns nil if there is no file.
func (f *keyFile) load() (credentials, error) {
	if f.path == "" {
		return nil, nil
	}
	c, err := conf.Load(f.path)
	if err != nil {
		return nil, err
	}
	cs, err := parseCredentials(*keyIn(c, f.setting))
	if own := (*f.seen.Load())[0]; err != nil || *cs[0].identity != *own.identity || cs[0].cluster != own.cluster {
		return nil, fmt.Errorf("%s no longer holds key %q", f.path, own.identity.Name)
	}
	f.seen.Store(&cs)
	return cs, nil
}

// save reports whether the file is now as new as cs.
func (f *keyFile) save(cs credentials) (bool, error) {
	stored, err := f.load()
	if stored == nil || !stored.behind(cs) {
		return stored != nil, err
	}
	c := &conf.Config{Path: f.path}
	if *keyIn(c, f.setting), err = cs.encode(); err == nil {
		err = c.Update(f.setting)
	}
	if err != nil {
		return false, err
	}
	f.seen.Store(&cs)
	return true, nil
}

// Renew gets new certificates for the keys of c, and returns the keys' names. If a key's CAs have
// changed, it sets the key in c and calls save with the name of the setting. It trusts the CAs that
// the keys have, or else only the one with the fingerprint pin.
func Renew(ctx context.Context, inner msgr.Network, c *conf.Config, pin string, save func(setting string) error) (names []string, err error) {
	pin = strings.ToLower(pin)
	if b, err := hex.DecodeString(pin); pin != "" && (err != nil || len(b) != 32) {
		return nil, errors.New("a fingerprint has 64 hexadecimal digits: `capstan auth ca` prints it on a server")
	}
	if !c.HasKey() {
		return nil, errors.New("the configuration has no key")
	}
	var errs []error
	for _, setting := range []string{toolKey, daemonKey} {
		if *keyIn(c, setting) == "" {
			continue
		}
		r, err := newRenewer(inner, c, setting, newTrust(false), zerolog.Nop())
		if err != nil {
			return nil, err
		}
		name := r.current().identity.Name
		err = r.renewStored(ctx, pin, func(key string) error {
			*keyIn(c, setting) = key
			return save(setting)
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("renew key %q: %w", name, err))
		} else {
			names = append(names, name)
		}
	}
	return names, errors.Join(errs...)
}

func (r *renewer) renewStored(ctx context.Context, pin string, save func(key string) error) error {
	held, req := r.all(), request{Leader: true}
	d := r.dialler(held)
	if pin != "" {
		d.serverName, d.check = caLabel(pin), func(chain []*x509.Certificate) error {
			ca := chain[len(chain)-1]
			if cluster, err := clusterOf(ca); err != nil || cluster != held[0].cluster || fingerprint(ca.Raw) != pin {
				return fmt.Errorf("%w: its CA does not have that fingerprint, or is of another cluster", msgr.ErrUntrusted)
			}
			_, err := verifyServer(chain[0], ca)
			return err
		}
	}
	v, err := askLeader(ctx, r.inner, r.addrs(), d, req)
	if err != nil {
		return err
	}
	next, err := held.accept(v, held[0].generation)
	if err != nil {
		return err
	}
	if held.behind(next) {
		key, err := next.encode()
		if err == nil {
			err = save(key)
		}
		if err != nil {
			return err
		}
	}
	if v.Issued.Next != nil {
		_, err = askLeader(ctx, r.inner, withMons(r.addrs(), v.Mons), r.dialler(next), request{Saved: next.newest().generation})
	}
	return err
}

// Fingerprint identifies the newest CA of a key.
func Fingerprint(key string) (string, error) {
	cs, err := parseCredentials(key)
	if err != nil {
		return "", err
	}
	return fingerprint(cs.newest().ca.Raw), nil
}

// Newer reports whether a and b are the same key, and a has followed a change of the CA that b has not.
func Newer(a, b string) bool {
	as, errA := parseCredentials(a)
	bs, errB := parseCredentials(b)
	return errA == nil && errB == nil && as[0].cluster == bs[0].cluster && *as[0].identity == *bs[0].identity && bs.behind(as)
}
