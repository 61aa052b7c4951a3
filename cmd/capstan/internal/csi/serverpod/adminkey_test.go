package serverpod

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
	monserver "github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/wire"
)

func TestSecretKeepsAValidAdminKey(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, dir, local, shared := t.Context(), t.TempDir(), conf.Default(), conf.Default()
	local.Cluster, shared.Cluster = wire.UUID{1}, wire.UUID{1}
	seed, err := auth.NewSeed(local.Cluster)
	check(err)
	shared.AuthKey, err = seed.AddKey(wire.Identity{Name: "admin", Role: wire.RoleAdmin})
	check(err)
	local.AuthDaemonKey, err = seed.AddKey(wire.Identity{Name: "server", Role: wire.RoleDaemon})
	local.Path = filepath.Join(dir, "capstan.conf")
	check(errors.Join(err, seed.Save(dir), local.Save(local.Path)))
	env, err := connect.DaemonEnv(local, zerolog.Nop())
	check(err)
	monitor, err := monserver.Start(ctx, monserver.Config{Net: env.Net, Dir: filepath.Join(dir, "mon"), Name: "a",
		Addr: "127.0.0.1:0", Cluster: local.Cluster, KeySeed: filepath.Join(dir, auth.SeedFile), Log: zerolog.Nop()})
	check(err)
	defer func() { check(monitor.Close()) }()
	check(monitor.WaitLeader(ctx))
	local.MonAddrs = []string{monitor.Addr()}
	admin := auth.Admin(env.MonCommand)

	maintain := func(wantStores int, wantKey string) {
		t.Helper()
		stores := 0
		check(maintainKey(ctx, local, shared, func() error { stores++; return nil }))
		if name, err := auth.NameOfKey(shared.AuthKey); err != nil || name != wantKey || stores != wantStores {
			t.Fatalf("key %q was stored %d times (%v), want %q and %d", name, stores, err, wantKey, wantStores)
		}
	}
	maintain(0, "admin")
	check(admin.Revoke(ctx, "admin"))
	maintain(1, "admin.kubernetes")

	ca, err := admin.ReplaceCA(ctx)
	check(err)
	testkit.Await(t, "a saved key of the new CA", func() bool {
		file, err := conf.Load(local.Path)
		check(err)
		local.AuthDaemonKey = file.AuthDaemonKey
		saved, err := auth.Fingerprint(file.AuthDaemonKey)
		check(err)
		return saved == ca.Next
	})
	maintain(1, "admin.kubernetes")
	if ring := monitor.State().Keys; ring.Pending(ring.Keys[1].Identity.Key) {
		t.Error("the replacement still waits for the Secret's key")
	}
	maintain(0, "admin.kubernetes")
}
