package store

import (
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

func TestOneRecursiveDeletionRemovesAnyTree(t *testing.T) {
	f := newFixture(t)
	f.write("job/year/month/part", "", 0o644)
	f.mkdir("job/logs/empty", 0o775)
	f.must(f.put(owner, "purged/a/k", ""))
	f.must(os.Remove(f.path("purged/a/k")))
	for _, key := range f.list(Query{Max: 10}) {
		f.must(f.delete(owner, key))
	}
	f.shows()
}

func TestAnEmptyDirectoryOutlivesRequestsThatDeleteNothing(t *testing.T) {
	f := newFixture(t)
	f.mkdir("out", 0o755)
	f.must(f.delete(owner, "out/absent"))
	f.must(f.delete(owner, "out/absent/"))
	f.must(f.inUpload(owner, "out/k", f.begin(owner, "out/k"), (*Upload).Abort))
	checks := 0
	f.fails("put", f.putBody(owner, "out/new/k", bodyOf(""), func(*Object) error {
		checks++
		return map[bool]error{true: errCondition}[checks > 1]
	}), errCondition)
	f.shows("out")
	f.fails("a directory that exists", f.putBody(owner, "out/", bodyOf(""), ifETag("")), errCondition)
	f.must(f.putBody(owner, "new/", bodyOf(""), ifETag("")))
}

func TestSettingsKeepTheirDirectory(t *testing.T) {
	f := newFixture(t)
	stays := func(name string, set func()) {
		f.must(f.put(owner, name+"/k", ""))
		set()
		f.must(f.delete(owner, name+"/k"))
		f.fails("delete "+name, f.delete(owner, name+"/"), ErrDirStays)
		f.holds(name+"/", "")
	}
	for name, value := range map[string]string{wire.QuotaBytesXattr: "1000000", wire.QuotaFilesXattr: "100", wire.QuotaAccountingXattr: "1",
		"ceph.dir.layout.stripe_count": "2", "ceph.dir.pin": "0", "ceph.dir.pin.distributed": "1"} {
		stays(name, func() {
			f.must(f.as(perm.Assumed(0, 0), func(b *Bucket) error {
				dir, err := b.resolve(name + "/")
				f.must(err)
				return b.c.Client.Setxattr(b.c.K, dir.Ino, name, []byte(value), 0)
			}))
		})
	}
	stays("inner", func() { f.bucketAt(f.path("inner")) })
	stays("snapped", func() { f.must(os.Mkdir(f.path("snapped/.snap/s"), 0o755)) })
	f.must(os.Remove(f.path("snapped/.snap/s")))

	f.must(f.put(owner, "labelled/k", ""))
	f.must(unix.Setxattr(f.path("labelled"), "user.project", []byte("7"), 0))
	f.must(f.delete(owner, "labelled/k"))
	f.holds("labelled/", "")
}

func TestWhichPermissionsKeepADirectory(t *testing.T) {
	const user, users, project = 1, 100, 200
	dir := func(mode, uid, gid uint32) client.Description {
		return client.Description{Attr: wire.Attr{Mode: syscall.S_IFDIR | mode, UID: uid, GID: gid}}
	}
	usual := dir(0o755, user, users)
	for name, c := range map[string]struct {
		dir, parent client.Description
		stays       bool
	}{
		"a group without rights of its own": {dir(0o755, user, 0), usual, false},
		"made with umask 002":               {dir(0o775, user, users), usual, false},
		"inside a private tree":             {dir(0o700, user, users), dir(0o700, user, users), false},
		"inside a group's tree":             {dir(0o2750, user, project), dir(0o2770, 0, project), false},
		"the usual mode in a group's tree":  {dir(0o2775, user, project), dir(0o2770, 0, project), false},
		"private":                           {dir(0o700, user, users), usual, true},
		"private in a group's tree":         {dir(0o2700, user, project), dir(0o2770, 0, project), true},
		"shared with a project":             {dir(0o775, user, project), usual, true},
		"setgid":                            {dir(0o2755, user, users), usual, true},
		"open to all":                       {dir(0o777, user, users), usual, true},
		"a home":                            {usual, dir(0o755, 0, 0), true},
	} {
		if got := hasOwnPermissions(c.dir, c.parent, users, 0o022); got != c.stays {
			t.Errorf("%s: stays is %v", name, got)
		}
	}
}

func TestADirectoryThatExistsNeedsNoPermission(t *testing.T) {
	f := newFixture(t)
	for name, mode := range map[string]os.FileMode{"users": 0o755, "tmp": 0o777 | os.ModeSticky} {
		f.mkdir(name, mode)
		f.must(f.put(alice, name+"/", ""))
		f.fails("with tags", f.as(alice, func(b *Bucket) error {
			_, err := b.Put(name+"/", bodyOf(""), Meta{}, map[string]string{"a": "b"}, nil)
			return err
		}), os.ErrPermission)
		_, err := unix.Getxattr(f.path(name), objectXattr, nil)
		f.fails("the record of "+name, err, syscall.ENODATA)
	}
}
