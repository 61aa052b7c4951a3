package integration

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/storm"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func authRefused(t *testing.T, c *harness.Cluster, want string, args ...string) {
	t.Helper()
	if out, err := c.Run(args...); err == nil || !strings.Contains(out, want) {
		t.Errorf("capstan %s: %v: %s\nwant a failure with %q", strings.Join(args, " "), err, out, want)
	}
}

func awaitDenied(t *testing.T, mnt string) {
	t.Helper()
	testkit.Await(t, "the mount answers EACCES", func() bool {
		return errors.Is(os.WriteFile(filepath.Join(mnt, "probe"), nil, 0o644), syscall.EACCES)
	})
}

func TestRevokedMountLosesItsLocksAndFails(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--session-validity", "3s"))
	key, unused := filepath.Join(c.Dir, "web.conf"), filepath.Join(c.Dir, "unused.conf")
	c.Must("auth", "create", "web", "--out", key)
	authRefused(t, c, "only copy", "auth", "create", "other", "--out", key)
	authRefused(t, c, `"web" exists`, "auth", "create", "web", "--out", unused)
	authRefused(t, c, "cannot run a daemon", "osd", "--id", "7", "--conf", key, "--data", unused)
	if _, err := os.Stat(unused); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a refused command left its file: %v", err)
	}
	for _, path := range []string{key, c.Conf()} {
		info, err := os.Stat(path)
		must(t, err)
		if info.Mode() != 0o600 || strings.Contains(c.Must("config", "--conf", path), "PRIVATE") {
			t.Errorf("%s has mode %v, or `config` prints its key", path, info.Mode())
		}
	}

	web, admin := c.Mount("--conf", key), c.Mount()
	data := bytes.Repeat([]byte("0123456789"), 1<<20)
	held, err := os.Create(filepath.Join(web, "f"))
	must(t, err)
	defer func() { _ = held.Close() }() // may report the lost session
	_, err = held.Write(data)
	must(t, errors.Join(err, held.Sync(), syscall.Flock(int(held.Fd()), syscall.LOCK_EX)))

	c.Must("auth", "revoke", "web")
	awaitDenied(t, web)
	if _, err := held.WriteAt([]byte("late"), 0); err == nil {
		t.Error("an open file of the revoked mount is still writable")
	}
	testkit.Await(t, "the rank evicts the session", func() bool { return strings.Contains(c.Must("blocklist", "ls"), "no valid key") })
	f, err := os.Open(filepath.Join(admin, "f"))
	must(t, err)
	must(t, errors.Join(syscall.Flock(int(f.Fd()), syscall.LOCK_EX), f.Close()))
	if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read %d of %d synced bytes: %v", len(got), len(data), err)
	}
	authRefused(t, c, `key "web" was revoked`, "mount", "--conf", key, c.Point())
}

func TestReleasedClusterIsSecuredUnderLoad(t *testing.T) {
	c := harness.Up(t, harness.WithBinary(harness.ReleaseBinary(t)), harness.Args("--mons", "3"))
	keyless := filepath.Join(c.Dir, "keyless.conf")
	text, err := os.ReadFile(c.Conf())
	must(t, errors.Join(err, os.WriteFile(keyless, text, 0o644)))
	c.UseBinary(harness.Binary(t))
	authRefused(t, c, "upgrade and restart", "auth", "enable")
	c.Stop()
	c.Start()
	forgotten := c.Mount("--conf", keyless)
	authRefused(t, c, "is open", "auth", "ls")
	authRefused(t, c, "running as an open cluster", "dev", "up", "--secure", "--dir", c.Dir)
	c.Must("auth", "enable")
	authRefused(t, c, "without a key: mon.", "auth", "require", "--force")

	dir := hostPair{c.Mount(), c.Mount()}.join("load")
	must(t, os.Mkdir(dir[0], 0o755))
	ctx, stop := context.WithCancel(t.Context())
	var load errgroup.Group
	defer func() { stop(); must(t, load.Wait()) }()
	load.Go(func() error {
		_, err := storm.Sequential(ctx, backgroundStorm(t, dir))
		return err
	})
	for _, p := range c.Procs() {
		c.Kill(p.Name)
		c.Start()
		c.AwaitClean()
	}
	must(t, os.Mkdir(filepath.Join(forgotten, "still-open"), 0o755))
	authRefused(t, c, "without a key: client.", "auth", "require")
	c.Must("auth", "require", "--force")
	awaitDenied(t, forgotten)
	_, err = os.ReadDir(dir[0])
	must(t, err)
	if !strings.Contains(c.Must("config"), "auth_optional = false") {
		t.Error("auth_optional remains set")
	}
	authRefused(t, c, "requires a key", "pool", "set", "data", "size", "1", "--conf", keyless)
}

func TestReportsWithAClientKeyAskNoDaemon(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--osds", "1", "--ranks", "2"))
	key := filepath.Join(t.TempDir(), "web.conf")
	c.Must("auth", "create", "web", "--out", key)
	c.Mount()
	const note = "daemon checks need an admin key"
	for _, verb := range []string{"health", "status", "why"} {
		if out, err := c.Run(verb, "--conf", key); strings.Count(out, note) != 1 {
			t.Errorf("%s with a client key: %v: %s", verb, err, out)
		}
		if out, err := c.Run(verb); strings.Contains(out, note) {
			t.Errorf("%s with the admin key: %v: %s", verb, err, out)
		}
	}
	refusals := func() (n int) {
		logs, err := filepath.Glob(filepath.Join(c.Dir, "log", "*.log"))
		must(t, err)
		for _, path := range logs {
			text, err := os.ReadFile(path)
			must(t, err)
			n += strings.Count(string(text), `"key":"web"`)
		}
		return n
	}
	if n := refusals(); n != 0 {
		t.Errorf("the daemons logged %d refusals", n)
	}
	authRefused(t, c, "admin", "daemon", "osd.0", "status", "--conf", key)
	testkit.Await(t, "an explicit admin command is logged as refused", func() bool { return refusals() > 0 })
}
