package volume_test

import (
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// adopt makes the site's volume of a new directory, and returns that.
func (s site) adopt(content files, readOnly bool) string {
	s.Helper()
	dir := clustertest.Dir(s) + "/" + s.name + " ü?&%"
	treetest.Must(s, os.Mkdir(dir, 0o755))
	clustertest.Write(s, dir, content)
	_, err := s.Adopt(s.Context(), s.name, clustertest.ClusterPath(s, dir), readOnly)
	treetest.Must(s, err)
	return dir
}

// tenant connects with the key of a volume.
func (s site) tenant(name string) *vfs.Session {
	s.Helper()
	config, err := s.Config(s.Context(), name, "")
	treetest.Must(s, err)
	return clustertest.Session(s, clustertest.Env(s, config))
}

func (s site) inode(path string) wire.Ino {
	s.Helper()
	var st syscall.Stat_t
	treetest.Must(s, syscall.Stat(path, &st))
	return wire.Ino(st.Ino)
}

func TestNoOperationChangesAnAdoptedDirectory(t *testing.T) {
	s := newSite(t)
	dir := s.adopt(files{"sub/file": "data"}, false)
	before := treetest.Describe(t, dir)
	_, err := s.Config(t.Context(), s.name, "host")
	treetest.Must(t, err)
	clustertest.ClientKey(t, wire.Identity{Path: clustertest.ClusterPath(t, dir)})

	_, err = s.Resize(t.Context(), s.name, size, nil)
	expectError(t, err, volume.ErrAdopted)
	expectError(t, s.Modify(t.Context(), volume.Spec{Name: s.name, MaxFiles: new(uint64(9))}), volume.ErrAdopted)
	_, err = s.TakeSnapshot(t.Context(), s.name, s.name)
	expectError(t, err, volume.ErrAdopted)
	_, err = s.Create(t.Context(), spec(s.name))
	expectError(t, err, volume.ErrExists)
	_, err = s.Create(t.Context(), cloneSpec(s.name+"2", volume.Source{Volume: s.name}))
	treetest.Must(t, err, s.Remove(t.Context(), s.name))

	s.expectEntries(s.name + "2")
	clustertest.Expect(t, s.path(s.name+"2"), files{"sub/file": "data"})
	s.expectSnapshotNames(dir)
	treetest.Equal(t, treetest.Describe(t, dir), before)
	if keys := s.keys(); len(keys) != 2 || !strings.HasPrefix(keys[0], "test.") || keys[1] != "volume.V2" {
		t.Errorf("the keys are %q, want the administrator's own and that of the clone", keys)
	}
}

func TestKeyOfAnAdoptedVolumeReachesOnlyThat(t *testing.T) {
	s := newSite(t)
	dir := s.adopt(files{"file": "data"}, true)
	clustertest.Write(t, dir+"/..", files{"beside": "secret"})
	c, k := s.tenant(s.name).Client, &client.Caller{}

	_, err := c.Lookup(k, c.Root(), "file")
	treetest.Must(t, err)
	_, err = c.Mknod(k, c.Root(), "new", client.Make{Mode: syscall.S_IFDIR})
	expectError(t, err, syscall.EROFS)
	_, err = c.Lookup(k, s.inode(dir+"/../beside"), ".")
	expectError(t, err, syscall.ESTALE)
}

func TestAnotherDirectoryAtTheAdoptedPathIsRefused(t *testing.T) {
	s := newSite(t)
	dir := s.adopt(nil, false)
	treetest.Must(t, os.Rename(dir, dir+".old"))
	_, err := s.Config(t.Context(), s.name, "host")
	errtest.Contains(t, err, "is no longer at")
	treetest.Must(t, os.Mkdir(dir, 0o755))
	_, err = s.Config(t.Context(), s.name, "host")
	errtest.Contains(t, err, "is now another directory")
	_, err = s.Adopt(t.Context(), s.name, clustertest.ClusterPath(t, dir), true)
	expectError(t, err, volume.ErrExists)

	list, err := s.List(t.Context())
	if !slices.ContainsFunc(list, func(v volume.Info) bool { return v.Name == s.name && v.Problem != "" }) {
		t.Errorf("the list shows no problem: %+v, %v", list, err)
	}
	_, adoptErr := s.Adopt(t.Context(), s.name, clustertest.ClusterPath(t, dir), false) // as after a promotion
	_, err = s.Config(t.Context(), s.name, "host")
	treetest.Must(t, adoptErr, err)
	treetest.Must(t, s.Remove(t.Context(), s.name))
}

func TestBadPathsAreNotAdopted(t *testing.T) {
	s := newSite(t)
	mounted := clustertest.Dir(t)
	clustertest.Write(t, mounted, files{"file": "", "link": "-> sub", "sub/": ""})
	clustertest.Snapshot(t, mounted, "s")
	s.create(s.name+"2", files{"sub/": ""})
	dir := clustertest.ClusterPath(t, mounted)
	for _, path := range []string{"", "/", "//.", "/\xff", dir[1:], dir + "/sub/..", dir + "/file", dir + "/link", dir + "/.snap", dir + "/.snap/s/sub",
		"/volumes", volume.Path(s.name+"2") + "/sub"} {
		_, err := s.Adopt(t.Context(), s.name, path, false)
		expectError(t, err, volume.ErrInvalid)
	}
	for _, path := range []string{dir + "/absent", dir + "/.snap/absent", wire.SnapRef{Root: 1, ID: 1 << 30}.Path()} {
		_, err := s.Adopt(t.Context(), s.name, path, false)
		expectError(t, err, volume.ErrNotFound)
	}
	_, err := s.Adopt(t.Context(), s.name+"2", dir, false)
	expectError(t, err, volume.ErrExists)
	s.expectEntries(s.name + "2")
}

// A crash between the record and its key leaves this, and so does a client that may write to /volumes.
func TestRecordCountsOnlyAfterAnAdministratorHasAdoptedIt(t *testing.T) {
	s := newSite(t)
	dir := s.adopt(nil, false)
	target, err := os.Readlink(s.path(s.name))
	treetest.Must(t, err)
	s.writeBeside(files{s.name + "2": "-> " + target, s.name + "3": "-> " + strings.Replace(target, ":1?", ":2?", 1)})
	_, err = s.Get(t.Context(), s.name+"3")
	errtest.Contains(t, err, `has version "2"`)
	treetest.Must(t, os.Remove(s.path(s.name+"3")))
	_, err = s.Config(t.Context(), s.name+"2", "")
	expectError(t, err, volume.ErrUnusable)

	_, err = s.Adopt(t.Context(), s.name+"2", clustertest.ClusterPath(t, dir), false)
	treetest.Must(t, err)
	_, err = s.Config(t.Context(), s.name+"2", "")
	treetest.Must(t, err)
}
