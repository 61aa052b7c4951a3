package volume_test

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestMain(m *testing.M) { clustertest.Main(m) }

type files = clustertest.Files

const size = 64 << 20

// site is a manager of the shared cluster. The cluster's monitor deletes the removed volumes.
type site struct {
	*testing.T
	*volume.Manager
	name string // no other test has a volume whose name begins with it
}

func newSite(t *testing.T) site {
	s := site{T: t, Manager: volume.NewManager(clustertest.Admin(t)), name: rand.Text()}
	t.Cleanup(func() { treetest.Must(t, s.Close()) })
	return s
}

func spec(name string) volume.Spec {
	return volume.Spec{Name: name, Size: size, UID: uint32(os.Geteuid()), GID: uint32(os.Getegid())}
}

func cloneSpec(name string, source volume.Source) volume.Spec {
	return volume.Spec{Name: name, Size: size, Source: source}
}

// path returns the directory of a volume in the mount.
func (s site) path(name string) string { return clustertest.Root(s) + volume.Path(name) }

// create makes a volume with that content, and returns its directory.
func (s site) create(name string, content files) string {
	s.Helper()
	_, err := s.Create(s.Context(), spec(name))
	treetest.Must(s, err)
	clustertest.Write(s, s.path(name), content)
	return s.path(name)
}

// writeBeside creates entries in /volumes, as an administrator may. It opens that directory to tests
// that do not run as root.
func (s site) writeBeside(content files) {
	s.Helper()
	s.create("first", nil)
	treetest.Must(s, clustertest.Session(s, clustertest.Admin(s)).Do("chmod", func(c *vfs.Call) error {
		dir, err := c.Resolve(volume.Path(""), false)
		if err == nil {
			_, err = c.Client.Setattr(&client.Caller{}, dir.Ino, client.SetAttr{Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o777}})
		}
		return err
	}))
	clustertest.Write(s, s.path(""), content)
}

// entries returns the names in /volumes that contain text.
func (s site) entries(text string) (names []string) {
	s.Helper()
	all, err := os.ReadDir(s.path(""))
	treetest.Must(s, err)
	for _, e := range all {
		if strings.Contains(e.Name(), text) {
			names = append(names, e.Name())
		}
	}
	return names
}

// remove returns the path under which the volume awaits its deletion, or "" if that is over.
func (s site) remove(name string) string {
	s.Helper()
	earlier := s.entries(".removed." + name + ".")
	treetest.Must(s, s.Remove(s.Context(), name))
	for _, entry := range s.entries(".removed." + name + ".") {
		if !slices.Contains(earlier, entry) {
			return s.path(entry)
		}
	}
	return ""
}

func (s site) awaitGone(path string) {
	s.Helper()
	testkit.Await(s, path+" is deleted", func() bool {
		_, err := os.Lstat(path)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// awaitUsage waits for the recursive statistics, which lag behind the writes.
func (s site) awaitUsage(name string, bytes, inodes uint64) {
	s.Helper()
	clustertest.Remount(s)
	testkit.Await(s, "the usage of "+name+" is counted", func() bool {
		info, err := s.Get(s.Context(), name)
		treetest.Must(s, err)
		return info.Used == bytes && info.Files == inodes
	})
}

func expectError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got the error %v, want %v", err, want)
	}
}
