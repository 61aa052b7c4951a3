// Package clustertest gives the tests of a package one secure cluster, which runs in their process.
// It is for packages of internal/app, whose work needs real ranks or a real mount.
//
// The package's TestMain calls Main. The cluster and its mount start when a test first needs them.
// Tests stay apart by working in directories of their own, which Dir makes. A test that would
// harm the others takes a Private cluster.
package clustertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/demo"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// patience ends a wait that would never end. It is far above what a busy machine needs.
const patience = 3 * time.Minute

// cluster is a monitor, an OSD and an MDS on an in-memory network.
type cluster struct {
	dir     string
	daemons *demo.Cluster // nil until the directory is claimed
	network msgr.Network  // without TLS
	admin   *connect.Env
}

var (
	shared cluster
	start  = sync.OnceValue(shared.start)
)

// Main runs the tests, stops the cluster and exits.
func Main(m *testing.M) {
	code := m.Run()
	if err := errors.Join(unmount(mounted), shared.stop()); err != nil {
		fmt.Fprintln(os.Stderr, "stop the test cluster:", err)
		code = 1
	}
	os.Exit(code)
}

// Admin returns the environment of a tool that has the administrator's key.
func Admin(t testing.TB) *connect.Env {
	t.Helper()
	if err := start(); err != nil {
		t.Fatalf("start the test cluster: %v", err)
	}
	return shared.admin
}

// Env returns the environment of a tool with another configuration, such as that of a new key.
func Env(t testing.TB, c *conf.Config) *connect.Env {
	t.Helper()
	Admin(t)
	env, err := shared.toolEnv(c)
	if err != nil {
		t.Fatal(err)
	}
	return env
}

// Private starts an open cluster for one test, which may stop its daemons and damage its objects.
// It needs no Main.
func Private(t testing.TB) *demo.Cluster {
	t.Helper()
	daemons, err := open(t.TempDir(), 4)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := daemons.Close(context.Background()); err != nil {
			t.Errorf("stop the test cluster: %v", err)
		}
	})
	if err := daemons.Start(t.Context()); err != nil {
		t.Fatalf("start the test cluster: %v", err)
	}
	return daemons
}

// open prepares a cluster below dir, with so many PGs in each pool.
func open(dir string, pgs int) (*demo.Cluster, error) {
	settings := conf.Default()
	settings.OSDs = 1
	settings.PGNumMeta, settings.PGNumData = pgs, pgs
	daemons, err := demo.Open(filepath.Join(dir, "cluster"), settings)
	// The demo shortens it, but a busy machine must not end a test's session.
	settings.SessionValidity = conf.Default().SessionValidity
	return daemons, err
}

func (c *cluster) start() (err error) {
	if c.dir, err = os.MkdirTemp("", "clustertest"); err != nil {
		return err
	}
	if c.daemons, err = open(c.dir, 2); err != nil {
		return err
	}
	if err := c.secure(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if err := c.daemons.Start(ctx); err != nil {
		return err
	}
	return c.ownRoot(ctx)
}

// ownRoot gives the root directory to the user who runs the tests.
func (c *cluster) ownRoot(ctx context.Context) error {
	s, err := vfs.Connect(ctx, c.admin, "test", "")
	if err != nil {
		return err
	}
	owner := client.SetAttr{Set: wire.SetUID | wire.SetGID, Attr: wire.SetAttr{UID: s.Creds.UID, GID: s.Creds.GID}}
	_, err = s.Client.Setattr(&client.Caller{Cancel: ctx.Done()}, wire.RootIno, owner)
	return errors.Join(err, s.Close(ctx))
}

// createKeys saves a new CA in dir, with the administrator's key and one key for all daemons. It puts
// the daemons' key into settings.
func createKeys(dir string, settings *conf.Config) (adminKey string, err error) {
	seed, err := auth.NewSeed(settings.Cluster)
	if err != nil {
		return "", err
	}
	seed.Lifetime = settings.AuthCertLifetime
	if adminKey, err = seed.AddKey(wire.Identity{Name: "admin", Role: wire.RoleAdmin}); err != nil {
		return "", err
	}
	if settings.AuthDaemonKey, err = seed.AddKey(wire.Identity{Name: "server.test", Role: wire.RoleDaemon}); err != nil {
		return "", err
	}
	return adminKey, seed.Save(dir)
}

// secure gives the daemons and the administrator keys, and networks that use them.
func (c *cluster) secure() (err error) {
	env := c.daemons.Env
	if env.Conf.AuthKey, err = createKeys(c.daemons.Dir, env.Conf); err != nil {
		return err
	}
	c.network = env.Net
	if env.Net, err = auth.DaemonNetwork(c.network, env.Conf, env.Log); err != nil {
		return err
	}
	c.admin, err = c.toolEnv(env.Conf)
	return err
}

func (c *cluster) toolEnv(settings *conf.Config) (*connect.Env, error) {
	network, err := auth.ToolNetwork(c.network, settings, zerolog.Nop())
	return &connect.Env{Net: network, Conf: settings, Log: zerolog.Nop()}, err
}

func (c *cluster) stop() error {
	if c.daemons == nil {
		return os.RemoveAll(c.dir)
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	_, err := c.daemons.Close(ctx) // its notes are about mounts, and it has none
	return errors.Join(err, os.RemoveAll(c.dir))
}
