package dev

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/wire"
)

func TestDevDirectoryMessages(t *testing.T) {
	_, err := Open(t.TempDir())
	errtest.Contains(t, err, "holds no cluster", "capstan dev up")
	var over conf.Overrides
	d, err := create(filepath.Join(t.TempDir(), "d"), &over)
	if err != nil {
		t.Fatal(err)
	}
	d, err = Open(d.Dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Dir(d.runPath("x")), 0o755); err != nil {
		t.Fatal(err)
	}
	rows := d.Status()
	if len(rows) != 5 || rows[0].Name != "mds.a" || rows[4] != (DaemonStatus{Name: "osd.2", Role: "osd", State: "down"}) {
		t.Errorf("%+v", rows)
	}
	if err := d.Down(); err != nil {
		t.Errorf("down of what is down: %v", err)
	}
	d.Conf.Cluster = wire.UUID{9}
	if err := d.Conf.Save(d.ConfPath()); err != nil {
		t.Fatal(err)
	}
	_, err = Open(d.Dir)
	errtest.Contains(t, err, d.ConfPath(), "restore one of the two")
}

func TestMonitorPortsAreDistinctAndNotEphemeral(t *testing.T) {
	addrs, err := freePorts(6)
	slices.Sort(addrs)
	if err != nil || len(slices.Compact(addrs)) != 6 {
		t.Fatal(addrs, err)
	}
	for _, addr := range addrs {
		if netip.MustParseAddrPort(addr).Port() >= 32768 {
			t.Errorf("%s is in the default ephemeral range", addr)
		}
	}
}
