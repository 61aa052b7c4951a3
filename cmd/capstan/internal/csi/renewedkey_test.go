package csi

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	monserver "github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/wire"
)

func TestRenewedKeyOutlastsItsStaging(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, dir, server := t.Context(), t.TempDir(), conf.Default()
	server.Cluster = wire.UUID{1}
	seed, err := auth.NewSeed(server.Cluster)
	check(err)
	server.AuthDaemonKey, err = seed.AddKey(wire.Identity{Name: "server", Role: wire.RoleDaemon})
	check(errors.Join(err, seed.Save(dir)))
	env, err := connect.DaemonEnv(server, zerolog.Nop())
	check(err)
	monitor, err := monserver.Start(ctx, monserver.Config{Net: env.Net, Dir: filepath.Join(dir, "mon"), Name: "a",
		Addr: "127.0.0.1:0", Cluster: server.Cluster, KeySeed: filepath.Join(dir, auth.SeedFile), Log: zerolog.Nop()})
	check(err)
	defer func() { check(monitor.Close()) }()
	check(monitor.WaitLeader(ctx))
	server.MonAddrs = []string{monitor.Addr()}
	admin, id := auth.Admin(env.MonCommand), wire.Identity{Name: "volume", Role: wire.RoleClient}
	attached, err := admin.Shared(ctx, id)
	check(err)
	_, err = admin.ReplaceCA(ctx)
	check(err)
	renewed, err := admin.Shared(ctx, id)
	check(err)

	r, err := records(filepath.Join(dir, "volumes")).load("v")
	check(err)
	stage := func(given, want *conf.Config) {
		t.Helper()
		check(r.saveWithConfig(given.Text()))
		if got, err := conf.Load(r.file(configFile)); err != nil || got.AuthKey != want.AuthKey {
			t.Fatalf("the mount gets the wrong key (%v)", err)
		}
	}
	stage(attached, attached)
	check(renewed.Save(r.file(configFile))) // as the mount does
	stage(attached, renewed)                // after a reboot
	check(r.remove())
	stage(attached, renewed) // for the next pod
	check(r.remove())

	check(admin.Revoke(ctx, id.Name))
	again, err := admin.Shared(ctx, id)
	check(err)
	stage(again, again)
	check(r.remove())
	if _, err := os.Stat(r.keptKey()); err == nil {
		t.Error("a key is kept that the next attachment does not need")
	}
}
