package auth

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/wire"
)

// Admin manages keys through a function that sends a monitor command. Private keys and the
// secrets of tokens are generated on this side, except for Shared.
type Admin func(ctx context.Context, words ...string) (json.RawMessage, error)

func (a Admin) call(ctx context.Context, words ...string) (reply commandReply, err error) {
	b, err := a(ctx, append([]string{"auth"}, words...)...)
	if err != nil && strings.HasPrefix(err.Error(), `unknown command "auth `) { // the answer of version 0.1.0
		return reply, errors.New("the monitors run version 0.1.0, which has no keys: upgrade and restart them first")
	}
	if err != nil && strings.HasPrefix(err.Error(), "unknown command: auth ") && slices.Contains([]string{"ca", "replace-ca", "check-removal"}, words[0]) {
		return reply, fmt.Errorf("upgrade all servers and run `capstan mon finalize` first: the monitors run version 0.2.0 (%w)", err)
	}
	if err == nil {
		err = json.Unmarshal(b, &reply)
	}
	return reply, err
}

// Create registers a new key and returns a configuration that holds it.
func (a Admin) Create(ctx context.Context, id wire.Identity) (*conf.Config, error) {
	return a.create(ctx, "create", id)
}

func (a Admin) create(ctx context.Context, verb string, id wire.Identity) (*conf.Config, error) {
	if err := keyring.Check(id); err != nil {
		return nil, err
	}
	c := conf.Default()
	key, err := newKey(func(public []byte) (Issued, error) {
		reply, err := a.call(ctx, verb, id.Name, identityURI(id).RawQuery, hex.EncodeToString(public))
		c.MonAddrs, c.AuthOptional = withMons(nil, reply.Mons), reply.Optional
		return reply.Issued, err
	})
	if err != nil {
		return nil, err
	}
	cred, err := parseCredential(key)
	if err != nil {
		return nil, err
	}
	c.Cluster = cred.cluster
	if id.Role == wire.RoleDaemon {
		c.AuthDaemonKey = key
	} else {
		c.AuthKey = key
	}
	return c, nil
}

// Enable gives an open cluster a CA, unless it has one, and creates a key for one of its hosts.
func (a Admin) Enable(ctx context.Context, id wire.Identity) (*conf.Config, error) {
	if _, err := a.call(ctx, "enable"); err != nil {
		return nil, err
	}
	return a.create(ctx, "create-host", id)
}

// Require ends connections without a key for good. Without force it refuses while there are any.
func (a Admin) Require(ctx context.Context, force bool) error {
	verb := "require"
	if force {
		verb = "require-force"
	}
	_, err := a.call(ctx, verb)
	return err
}

// Revoke revokes a key or a join token.
func (a Admin) Revoke(ctx context.Context, name string) error {
	_, err := a.call(ctx, "revoke", name)
	return err
}

// Token returns a new join token.
func (a Admin) Token(ctx context.Context, ttl time.Duration, clientOnly bool) (string, error) {
	t, err := newToken(nil)
	if err != nil {
		return "", err
	}
	scope, hash := "any", sha256.Sum256(t.secret[:])
	if clientOnly {
		scope = "client"
	}
	reply, err := a.call(ctx, "token", scope, ttl.String(), hex.EncodeToString(hash[:]))
	if err != nil {
		return "", err
	}
	t.Addrs, t.caHash = withMons(nil, reply.Mons), sha256.Sum256(reply.Issued.CA)
	return t.encode(), nil
}
