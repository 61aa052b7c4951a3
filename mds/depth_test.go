package mds

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/wire"
)

// chain makes n directories, each below the one before it.
func (u *user) chain(top wire.Ino, name string, n int) (dirs []wire.Ino) {
	for range n {
		top = u.mkdir(top, name)
		dirs = append(dirs, top)
	}
	return dirs
}

func TestRequestsCostTheSameAtAnyDepth(t *testing.T) {
	rk := largeRanks(t, 2)
	w, admin := rk.w[0], rk.user()
	top := admin.mkdir(root, "volume")
	admin.set(top, "ceph.dir.pin.random", "0.000001")
	tenant := rk.userWith(&wire.Identity{Path: "/volume"})
	dirs := tenant.chain(top, "d", 3000)
	cost := func(dir wire.Ino) int {
		tenant.create(dir, "first")
		rk.rest()
		before := w.work
		tenant.create(dir, "f")
		tenant.mkdir(dir, "sub")
		tenant.list(dir)
		return w.work - before
	}
	if shallow, deep := cost(dirs[299]), cost(dirs[2999]); deep > shallow*3/2 {
		t.Errorf("%d units at depth 300, and %d at depth 3000", shallow, deep)
	}
}

func TestDeepDirectoryFollowsChangesOfItsAncestors(t *testing.T) {
	rk := newRanks(t, 1, 1)
	admin, tenant := rk.user(), rk.userWith(&wire.Identity{Path: "/volume"})
	dirs := admin.chain(admin.mkdir(root, "volume"), "d", 120)
	middle, bottom := dirs[60], dirs[119]
	getattr := func() *wire.Request { return &wire.Request{Op: wire.OpGetattr, Ino: bottom, Mask: wire.MaskAll} }
	tenant.must(getattr())

	admin.set(middle, wire.QuotaBytesXattr, "1000000")
	if realm := tenant.must(getattr()).Target.Realm; realm != middle {
		t.Errorf("the quota realm is %v, want %v", realm, middle)
	}
	admin.set(dirs[70], wire.DirLayoutXattr, "stripe_unit=65536 stripe_count=1 object_size=65536")
	if l, _ := rk.w[0].r.ops.Layouts.Inherited(rk.w[0].r.cache.Inode(bottom)); l.ObjectSize != 65536 {
		t.Errorf("new files get %+v", l)
	}
	tenant.must(getattr())
	admin.must(&wire.Request{Op: wire.OpRename, Ino: dirs[109], Name: "d", NewDir: root, NewName: "moved"})
	tenant.fails(getattr(), errno.EACCES)
}

func TestPathsAreAbridged(t *testing.T) {
	rk := largeRanks(t, 1)
	u, r, name := rk.user(), rk.w[0].r, strings.Repeat("n", 255)
	path := r.replicas.Ancestors.Path(r.cache.Inode(u.chain(root, name, 200)[199]))
	if len(path) > replica.MaxPathBytes+300 || !strings.HasPrefix(path, strings.Repeat("/"+name, 16)) {
		t.Errorf("a path of long names has %d bytes", len(path))
	}
	path = r.replicas.Ancestors.Path(r.cache.Inode(u.mkdir(u.chain(root, "d", 500)[499], "last")))
	if len(path) > 120 || !strings.Contains(path, "/d/…/d/") || !strings.HasSuffix(path, "/d/last") {
		t.Errorf("a deep path is %s", path)
	}
}

func TestLayoutIsInheritedThroughManyAncestorsOnAnotherRank(t *testing.T) {
	rk := largeRanks(t, 2)
	u := rk.user()
	dirs := u.chain(root, "d", 1100)
	u.set(dirs[0], wire.DirLayoutXattr, "stripe_unit=65536 stripe_count=1 object_size=65536")
	u.pin(dirs[1099], 1)
	rk.rest()
	r := rk.w[1].r
	u.create(dirs[1099], "f")
	if l, known := r.ops.Layouts.Inherited(r.cache.Inode(dirs[1099])); !known || l.ObjectSize != 65536 {
		t.Errorf("new files get %+v; known: %v", l, known)
	}
}
