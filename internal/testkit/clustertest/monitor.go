package clustertest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	monserver "github.com/capstan-fs/capstan/mon/server"
	"github.com/capstan-fs/capstan/wire"
)

// Monitor is a secure cluster that has only a monitor. It listens on the loopback address, for code
// that connects by a configuration.
type Monitor struct {
	*monserver.Daemon
	Env      *connect.Env // of its server, whose configuration is also in a file
	AdminKey string
}

// PrivateMonitor starts a Monitor for one test, which may revoke its keys and replace its CA.
func PrivateMonitor(t testing.TB) *Monitor {
	t.Helper()
	return PrivateMonitorWith(t, nil)
}

// PrivateMonitorWith starts one that has further keys. Their ids are chosen for them.
func PrivateMonitorWith(t testing.TB, keys []keyring.Key) *Monitor {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("the test's monitor: %v", err)
		}
	}
	dir := t.TempDir()
	server := conf.Default()
	server.Cluster = wire.UUID{1}
	server.Path = filepath.Join(dir, "capstan.conf")
	adminKey, err := createKeys(dir, server)
	check(err)
	check(appendKeys(filepath.Join(dir, auth.SeedFile), keys))
	check(server.Save(server.Path))
	env, err := connect.DaemonEnv(server, zerolog.Nop())
	check(err)
	monitor, err := monserver.Start(t.Context(), monserver.Config{Net: env.Net, Dir: filepath.Join(dir, "mon"), Name: "a",
		Addr: "127.0.0.1:0", Cluster: server.Cluster, KeySeed: filepath.Join(dir, auth.SeedFile), Log: zerolog.Nop()})
	check(err)
	t.Cleanup(func() { check(monitor.Close()) })
	check(monitor.WaitLeader(t.Context()))
	server.MonAddrs = []string{monitor.Addr()}
	return &Monitor{Daemon: monitor, Env: env, AdminKey: adminKey}
}

// appendKeys writes the keys into the seed, without an edit for each.
func appendKeys(seedFile string, keys []keyring.Key) error {
	data, err := os.ReadFile(seedFile)
	if err != nil {
		return err
	}
	var ring keyring.Record
	if err := wire.Unmarshal(data, &ring); err != nil {
		return err
	}
	for _, key := range keys {
		ring.Epoch++
		key.Identity.Key = wire.KeyID(ring.Epoch)
		ring.Keys = append(ring.Keys, key)
	}
	if data, err = wire.Append(nil, &ring); err != nil {
		return err
	}
	return os.WriteFile(seedFile, data, 0o600)
}
