package serverpod

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const checkKeyEvery = 30 * time.Second

// secretKey takes the place of the founder's admin key. It is a shared key, so all servers get the
// same one.
var secretKey = wire.Identity{Name: "admin.kubernetes", Role: wire.RoleAdmin}

// checkAdminKey keeps the key in the Secret valid, because the CSI controller cannot write there.
func (s *server) checkAdminKey(ctx context.Context) error {
	local, err := conf.Load(s.ConfPath())
	if err != nil || local.AuthDaemonKey == s.checkedKey && time.Since(s.checked) < checkKeyEvery {
		return err
	}
	s.checked, s.checkedKey = time.Now(), local.AuthDaemonKey
	shared, err := s.secret.load(ctx)
	if err != nil || shared == nil || shared.Cluster != local.Cluster {
		return err // publish deals with the last two
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	return maintainKey(ctx, local, shared, func() error { return s.secret.store(ctx, shared) })
}

// maintainKey gives the key of shared the CAs that the server trusts, and replaces it if it was
// revoked, as happens when the founder is removed. It calls store after a change.
func maintainKey(ctx context.Context, local, shared *conf.Config, store func() error) error {
	pin, err := auth.Fingerprint(local.AuthDaemonKey)
	if err != nil {
		return err
	}
	shared.MonAddrs = local.MonAddrs
	if _, err := auth.Renew(ctx, msgr.TCP(), shared, pin, func(string) error { return store() }); !msgr.AuthFailed(err) {
		return err
	}
	own := *local
	own.AuthKey = "" // the founder's copy may be the revoked one
	env, err := connect.ToolEnv(&own)
	if err != nil {
		return err
	}
	created, err := auth.Admin(env.MonCommand).Shared(ctx, secretKey)
	if err != nil {
		return err
	}
	shared.AuthKey = created.AuthKey
	return store()
}
