package csi

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/wire"
)

func TestRenewedKeyOutlastsItsStaging(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, dir := t.Context(), t.TempDir()
	env := clustertest.PrivateMonitor(t).Env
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
