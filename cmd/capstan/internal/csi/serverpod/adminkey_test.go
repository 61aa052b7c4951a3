package serverpod

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
)

func TestSecretKeepsAValidAdminKey(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx := t.Context()
	monitor := clustertest.PrivateMonitor(t)
	local, shared := monitor.Env.Conf, conf.Default()
	shared.Cluster = local.Cluster
	shared.AuthKey = monitor.AdminKey
	admin := auth.Admin(monitor.Env.MonCommand)

	maintain := func(wantStores int, wantKey string) {
		t.Helper()
		stores := 0
		check(maintainKey(ctx, monitor.Env, shared, func() error { stores++; return nil }))
		if name, err := auth.NameOfKey(shared.AuthKey); err != nil || name != wantKey || stores != wantStores {
			t.Fatalf("key %q was stored %d times (%v), want %q and %d", name, stores, err, wantKey, wantStores)
		}
	}
	maintain(1, "admin") // it gets the monitors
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
	if ring := monitor.State().Keys; ring.Pending(ring.Record().Keys[1].Identity.Key) {
		t.Error("the replacement still waits for the Secret's key")
	}
	maintain(0, "admin.kubernetes")

	shared.AuthKey = "" // the Secret was lost
	maintain(1, "admin.kubernetes")
}
