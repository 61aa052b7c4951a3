package auth

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/wire"
)

// Shared returns a configuration with the shared key of this identity, which it creates if there is
// none. The monitors keep the private half of a shared key, so that it can be fetched again.
func (a Admin) Shared(ctx context.Context, id wire.Identity) (*conf.Config, error) {
	reply, err := a.call(ctx, "shared", id.Name, identityURI(id).RawQuery)
	if err != nil {
		return nil, err
	}
	if len(reply.Private) != ed25519.SeedSize {
		return nil, fmt.Errorf("the monitors' copy of key %q is damaged", id.Name)
	}
	creds, err := newCredentials(ed25519.NewKeyFromSeed(reply.Private), reply.Issued)
	if err != nil {
		return nil, err
	}
	c := conf.Default()
	c.Cluster, c.MonAddrs, c.AuthOptional = creds[0].cluster, withMons(nil, reply.Mons), reply.Optional
	c.AuthKey, err = creds.encode()
	return c, err
}

// Reserve creates a shared key without fetching it. A replacement of the CA does not wait for it.
func (a Admin) Reserve(ctx context.Context, id wire.Identity) error {
	_, err := a.call(ctx, "reserve", id.Name, identityURI(id).RawQuery)
	if err != nil && strings.HasPrefix(err.Error(), "unknown command") { // version 0.2.0
		_, err = a.Shared(ctx, id)
	}
	return err
}

// shared creates a shared key unless it exists. With fetch, it returns a certificate and the seed
// of the private key.
func (a *Authority) shared(caller *wire.Identity, name, attributes string, fetch bool) (Issued, []byte, error) {
	id, err := parseIdentity(name, attributes)
	switch {
	case err != nil:
		return Issued{}, nil, err
	case id.Role == wire.RoleDaemon:
		return Issued{}, nil, errors.New("a daemon key cannot be shared")
	case caller == nil:
		return Issued{}, nil, errors.New("a shared key is not sent over a connection without TLS")
	}
	k, found := a.mon.Ring().ByName(name)
	id.Key = k.Identity.Key
	if found && (k.Identity != *id || k.Private == nil) {
		return Issued{}, nil, fmt.Errorf("key %q exists for another purpose: revoke it first", name)
	}
	if !found {
		public, private, err := ed25519.GenerateKey(nil)
		if err != nil {
			return Issued{}, nil, err
		}
		k = keyring.Key{Identity: *id, Public: public, Private: private.Seed(), Unused: !fetch && a.mon.Finalized()}
		if err := a.commit(keyring.Edit{AddKey: &k}); err != nil {
			return Issued{}, nil, err
		}
	}
	if !fetch {
		return Issued{}, nil, nil
	}
	if k.Unused {
		if err := a.commit(keyring.Edit{Fetched: k.Identity.Key}); err != nil {
			return Issued{}, nil, err
		}
	}
	issued, err := issue(a.mon.Ring(), k.Public, a.cfg.Now(), a.cfg.Lifetime)
	return issued, k.Private, err
}
