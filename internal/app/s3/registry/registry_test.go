package registry_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/s3/registry"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/wire"
)

func TestMain(m *testing.M) { clustertest.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sessionIn has a key that is limited to dir, and so a registry of its own.
func sessionIn(t *testing.T, dir string) *vfs.Session {
	return clustertest.Session(t, clustertest.ClientKey(t, wire.Identity{Path: clustertest.ClusterPath(t, dir)}))
}

func open(t *testing.T, dir string) *registry.Registry {
	r, err := registry.Open(sessionIn(t, dir))
	must(t, err)
	return r
}

func TestAKeyHoldsEverywhereUntilItIsRemoved(t *testing.T) {
	dir := clustertest.Dir(t)
	admin, gateway := open(t, dir), open(t, dir)
	user, err := registry.LookUpUser(t.Context(), "70001", []string{"5", "6"})
	must(t, err)
	made, err := admin.CreateKey(user)
	must(t, err)
	got, err := gateway.Key(made.ID)
	if creds := got.Creds(); err != nil || got.Secret != made.Secret || creds.UID != 70001 || creds.GID != 5 || !creds.InGroup(6) || creds.Caps != 0 {
		t.Errorf("%+v, %v", got, err)
	}
	if all, err := gateway.Keys(); err != nil || len(all) != 1 || all[0].Secret != "" {
		t.Errorf("listed: %+v, %v", all, err)
	}
	must(t, admin.RemoveKey(made.ID))
	for _, id := range []string{made.ID, "", "..", "../buckets", strings.Repeat("A", 300)} {
		if _, err := gateway.Key(id); !errors.Is(err, registry.ErrNotFound) {
			t.Errorf("key %q: %v", id, err)
		}
	}
	if _, err := registry.LookUpUser(t.Context(), "70001", nil); err == nil {
		t.Error("a user whom this host does not know has got groups")
	}
}

func TestBucketsNameDirectories(t *testing.T) {
	dir := clustertest.Dir(t)
	clustertest.Write(t, dir, clustertest.Files{"a/file": "", "b/file": "", "link": "-> a"})
	r := open(t, dir)
	for _, c := range []struct{ name, dir, refusal string }{
		{"first", "/a/", ""}, {"first", "/a", ""}, {"first", "/b", "exists already, for /a"},
		{"Upper", "/a", "lower-case"}, {"a..b", "/a", "lower-case"}, {"127.0.0.1", "/a", "no IP address"},
		{"second", "a", "absolute"}, {"second", "/link", "symbolic link"}, {"second", "/a/file", "not a directory"},
		{"second", "/absent", "without the mount point"},
	} {
		_, err := r.AddBucket(c.name, c.dir)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if names, err := r.BucketNames(); err != nil || !slices.Equal(names, []string{"first"}) {
		t.Errorf("%q, %v", names, err)
	}
}

func TestARegistryThatOthersCouldChangeIsRefused(t *testing.T) {
	for name, spoil := range map[string]client.SetAttr{
		"owner": {Set: wire.SetUID, Attr: wire.SetAttr{UID: 70001}},
		"mode":  {Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o755}},
	} {
		for depth := range 3 {
			dir := clustertest.Dir(t)
			r := open(t, dir)
			key, err := r.CreateKey(registry.User{})
			must(t, err)
			must(t, sessionIn(t, dir).Do("spoil", func(c *vfs.Call) error {
				c.Creds = key.Creds()
				n, err := c.Resolve(filepath.Join([]string{registry.Dir, "keys", key.ID}[:depth+1]...), false)
				if err == nil {
					_, err = c.Client.Setattr(c.K, n.Ino, spoil)
				}
				return err
			}))
			if _, err := r.Key(key.ID); !errors.Is(err, registry.ErrUntrusted) {
				t.Errorf("%s at depth %d: %v", name, depth, err)
			}
		}
	}
	dir := clustertest.Dir(t)
	must(t, os.Symlink(".", filepath.Join(dir, registry.Dir)))
	if _, err := registry.Open(sessionIn(t, dir)); !errors.Is(err, registry.ErrUntrusted) {
		t.Errorf("a link: %v", err)
	}
	if _, err := registry.Open(clustertest.Session(t, clustertest.ClientKey(t, wire.Identity{RootSquash: true}))); err == nil {
		t.Error("a key that squashes root was accepted")
	}
}
