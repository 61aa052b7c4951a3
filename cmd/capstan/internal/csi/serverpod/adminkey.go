package serverpod

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/monlist"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	checkEvery   = 30 * time.Second
	checkTimeout = 15 * time.Second
)

// secretKey is a shared key, so all servers get the same one, also after the Secret was lost.
var secretKey = wire.Identity{Name: "admin.kubernetes", Role: wire.RoleAdmin}

func currentMonitors(ctx context.Context, env *connect.Env) ([]string, error) {
	mons, err := env.DialMonitors(ctx)
	if err != nil {
		return nil, err
	}
	defer mons.Close()
	return monlist.AddrsOf(mons.MonMap().Mons), nil
}

// keepCurrent fills the Secret's configuration and keeps it valid, because the CSI controller cannot write
// there. It also keeps the server in its node's zone.
func (s *server) keepCurrent(ctx context.Context, b board, env *connect.Env) error {
	local, shared := env.Conf, b.admin
	if shared == nil {
		shared = conf.Default()
		shared.Cluster = local.Cluster
	}
	if shared.Cluster != local.Cluster {
		return fmt.Errorf("it belongs to another cluster than %s", s.Dir)
	}
	unchanged := shared.AuthKey != "" && slices.Equal(shared.MonAddrs, local.MonAddrs) && local.AuthDaemonKey == s.checkedKey
	if unchanged && time.Since(s.checked) < checkEvery {
		return nil
	}
	s.checked, s.checkedKey = time.Now(), local.AuthDaemonKey
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	store := func() error {
		return s.api.PatchSecret(ctx, s.Secret, "", map[string][]byte{confEntry: []byte(shared.Text())})
	}
	return errors.Join(maintainKey(ctx, env, shared, store), s.followZone(ctx, env))
}

// maintainKey gives shared the present monitors and CAs, and a key if it has none or a revoked one. It calls
// store after a change.
func maintainKey(ctx context.Context, env *connect.Env, shared *conf.Config, store func() error) error {
	pin, err := auth.Fingerprint(env.Conf.AuthDaemonKey)
	if err != nil {
		return err
	}
	monitors, err := currentMonitors(ctx, env) // those of a server's own file may be out of date
	if err != nil {
		return err
	}
	moved := !slices.Equal(shared.MonAddrs, monitors)
	shared.MonAddrs = monitors
	if shared.AuthKey != "" {
		_, err := auth.Renew(ctx, msgr.TCP(), shared, pin, func(string) error { return store() })
		if err == nil && moved {
			return store()
		}
		if !msgr.AuthFailed(err) {
			return err
		}
	}
	created, err := auth.Admin(env.MonCommand).Shared(ctx, secretKey)
	if err != nil {
		return err
	}
	shared.AuthKey = created.AuthKey
	return store()
}
