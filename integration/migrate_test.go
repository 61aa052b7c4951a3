package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/scratch"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// addPool returns once the ranks accept the pool.
func addPool(t *testing.T, c *harness.Cluster, mnt, name string, settings ...string) {
	t.Helper()
	c.Must(append([]string{"pool", "create", name, "pg_num=2"}, settings...)...)
	c.Must("fs", "add-data-pool", name)
	probe := mkdir(t, mnt+"/probe")
	testkit.Await(t, "the rank knows the pool", func() bool { return setLayout(probe, dirLayout+".pool", name) == nil })
	must(t, os.Remove(probe))
}

func migrate(t *testing.T, c *harness.Cluster, args ...string) (summary scratch.MigrationSummary) {
	t.Helper()
	out := strings.TrimSpace(c.Must(append([]string{"migrate", "--json", "--quiet"}, args...)...))
	must(t, json.Unmarshal([]byte(out[strings.LastIndexByte(out, '\n')+1:]), &summary))
	return summary
}

func awaitRetired(t *testing.T, c *harness.Cluster, pool string) {
	t.Helper()
	testkit.Await(t, "nothing is left in the pool "+pool, func() error {
		if out, err := c.Run("fs", "rm-data-pool", pool); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// everyKindOfFile makes 8 files with 9 names in the directory d.
const everyKindOfFile = `mkdir -p origin d/sub; head -c 5M /dev/urandom >origin/clone; truncate -s 13M origin/clone
	mkdir origin/.snap/s; "$1" snap clone origin/.snap/s d/cloned --conf "$2"; cd d
	echo own | dd of=cloned/clone bs=1 seek=5000000 conv=notrunc status=none
	seq 1500000 >text; ln text sub/link; setfattr -n user.note -v kept text
	echo inline >small; touch empty; ln -s text symlink
	touch striped; setfattr -n ceph.file.layout -v 'stripe_unit=65536 stripe_count=3 object_size=262144' striped
	head -c 2000001 /dev/urandom >>striped
	touch wide; setfattr -n ceph.file.layout.object_size -v 16777216 wide; head -c 17M /dev/urandom >>wide
	for block in $(seq 0 2 200) 3000 300000000; do
		head -c 4096 text | dd of=sparse bs=4096 seek=$block conv=notrunc status=none
	done
	head -c 100K /dev/urandom >immutable; chattr +i immutable; sync .`

// describeFiles prints all that a program can see of the files below d, except their access times.
const describeFiles = `cd d; for f in $(find . -type f | sort); do
		stat -c '%n %i %h %s %y %z %w' $f; getfattr -d $f; lsattr $f
		head -c 20M $f | cksum; tail -c 8192 $f | cksum
	done; stat -c %b sparse
	for name in rbytes rxattrbytes rctime rchange; do getfattr -n ceph.dir.$name .; done`

func TestProgramsNoticeNothingOfAMigration(t *testing.T) {
	need(t, "chattr")
	c := snapCluster(t)
	mnt := c.Mount()
	addPool(t, c, mnt, "coded", "ec=2+1")
	addPool(t, c, mnt, "packed", "compress=on")
	c.Must("config", "set", "ec_after", "1s")
	sh(t, mnt, everyKindOfFile, harness.Binary(t), c.Conf())
	cached := c.Mount("-o", "cache_dir="+c.CacheDir())
	before := sh(t, cached, describeFiles)
	watcher := hearProgram(t, exec.Command(harness.Binary(t), "watch", cached+"/d"))
	watcher.await("watching    " + cached + "/d")

	if s := migrate(t, c, mnt+"/d", "--pool", "coded", "--dry-run", "--min-size", "1M", "--exclude", "sub"); s.Movable != 5 || s.Moved != 0 {
		t.Errorf("the dry run says %v", s)
	}
	if s := migrate(t, c, mnt+"/d", "--pool", "coded", "--unused", "1h"); s.Moved != 0 {
		t.Errorf("new files count as unused: %v", s)
	}
	if s := migrate(t, c, mnt+"/d", "--from", "packed", "--pool", "coded"); s.Moved != 0 {
		t.Errorf("files of another pool have moved: %v", s)
	}
	for _, pool := range []string{"coded", "packed", "data"} {
		if s := migrate(t, c, mnt+"/d", "--pool", pool); s.Moved != 8 || s.Skipped != 0 {
			t.Errorf("it says %v", s)
		}
		if found := c.Must("find", cached+"/d", "--pool", pool); strings.Count(found, "\n") != 9 {
			t.Errorf("find --pool %s lists:\n%s", pool, found)
		}
		if pool == "coded" { // the clone has its own data now, and must not see that of its origin in its holes
			sh(t, mnt, `rmdir origin/.snap/s; head -c 13M /dev/urandom >origin/clone`)
			awaitNoSnapshots(t, c)
			migrate(t, c, mnt+"/origin", "--pool", pool)
		}
		if pool == "packed" {
			saysEventually(t, c, []string{"MiB compressed"}, "df")
		}
		for _, m := range []string{mnt, cached} {
			if after := sh(t, m, describeFiles); after != before {
				t.Fatalf("in the pool %s:\n%s\nbefore:\n%s", pool, after, before)
			}
		}
	}
	if found := c.Must("find", mnt+"/d", "--pool", "coded"); found != "" {
		t.Errorf("find lists files in a pool that they have left:\n%s", found)
	}
	sh(t, mnt, `mkdir d/last; rm -r origin`)
	if event := watcher.await(""); !strings.Contains(event, "/d/last") {
		t.Errorf("the watcher has heard %q", event)
	}
	awaitRetired(t, c, "coded")
	awaitRetired(t, c, "packed")
	c.Must("fsck")
}

func TestSnapshotsQuotasAndMirrorsOutlastAMigration(t *testing.T) {
	c := snapCluster(t)
	mnt := c.Mount("-o", "allow_other")
	addPool(t, c, mnt, "cold")
	sh(t, mnt, `install -d -o 1001 home; setfattr -n ceph.quota.max_bytes -v 100M home`)
	// The end of a writer's range raises the change counter. An unmount ends the ranges before the snapshot.
	writer := c.Mount("-o", "allow_other")
	userRuns(t, 1001, writer+"/home", "", `for f in still punched gone; do head -c 9M /dev/urandom >$f; done; sync .`)
	c.Unmount(writer)
	c.Must("mirror", mnt+"/home", mnt+"/standby")
	userRuns(t, 1001, mnt+"/home", "", `mkdir .snap/mine`)
	const describeSnapshot = `cksum home/.snap/mine/*`
	snapshot := sh(t, mnt, describeSnapshot)
	copies := sh(t, mnt, `stat -c '%i %z' standby/still`)

	sh(t, mnt, `fallocate --punch-hole -o 4M -l 4M home/punched; rm home/gone`)
	if s := migrate(t, c, mnt+"/home", "--pool", "cold"); s.Moved != 2 {
		t.Errorf("it says %v", s)
	}
	c.Must("mirror", mnt+"/home", mnt+"/standby")
	sh(t, mnt, `diff -r home standby`)
	c.Must("copy", mnt+"/home", mnt+"/standby2", "--skip-xattr", "ceph.*.layout")
	if out := c.Must("copy", mnt+"/home", mnt+"/standby2", "--json", "--verify"); !strings.Contains(out, `"unchanged":2`) {
		t.Errorf("a second copy says %s", out)
	}
	if now := sh(t, mnt, `stat -c '%i %z' standby/still`); now != copies {
		t.Errorf("the mirror has copied a file again that has only moved: %s, before %s", now, copies)
	}
	sh(t, mnt, `mkdir home/.snap/moved`)
	if diff := c.Must("snap", "diff", mnt+"/home/.snap/mine", mnt+"/home/.snap/moved"); strings.Contains(diff, "still") {
		t.Errorf("a diff shows a file that has only moved:\n%s", diff)
	}
	if now := sh(t, c.Mount(), describeSnapshot); now != snapshot {
		t.Errorf("the snapshot has changed:\n%s\nbefore:\n%s", now, snapshot)
	}
	// A user's snapshot measures the one before. That is charged for what was deleted, but not for what has moved.
	userRuns(t, 1001, mnt+"/home", "", `mkdir .snap/next`)
	testkit.Await(t, "the charge for the snapshot", func() bool { return layoutOf(mnt+"/home", "ceph.dir.rxattrbytes") != "0" })
	if charged := layoutOf(mnt+"/home", "ceph.dir.rxattrbytes"); charged != fmt.Sprint(13<<20) {
		t.Errorf("the snapshots are charged with %s bytes, want 13 MiB", charged)
	}
	c.Must("fsck")
}

// A new link changes no other name of its file, so the mirror does not visit those. It must not replace the
// file, although all its objects are new.
func TestAMirrorKeepsTheLinksOfAMovedFile(t *testing.T) {
	c := snapCluster(t, oneOSD)
	mnt := c.Mount()
	addPool(t, c, mnt, "cold", "size=1")
	sh(t, mnt, `mkdir -p home/{a,b,c}; seq 99999 >home/a/f; ln home/a/f home/b/f; sync home/a/f`)
	c.Must("mirror", mnt+"/home", mnt+"/standby")
	copied := sh(t, mnt, `stat -c %i standby/a/f`)
	migrate(t, c, mnt+"/home", "--pool", "cold")
	sh(t, mnt, `ln home/a/f home/c/f`)
	c.Must("mirror", mnt+"/home", mnt+"/standby")
	if now := sh(t, mnt, `stat -c %i standby/{a,b,c}/f | uniq`); now != copied {
		t.Errorf("the names lead to the inodes\n%sand before to %s", now, copied)
	}
}

// Each mount has read the files before, and so knows their old pool and the origin of the clone.
func TestReleasedMountsFollowAMigration(t *testing.T) {
	for _, version := range sampledReleases() {
		t.Run(version, func(t *testing.T) {
			c := snapCluster(t, oneOSD, harness.OpenFor(version))
			mnt := c.Mount()
			addPool(t, c, mnt, "cold", "size=1")
			c.UseBinary(harness.BinaryOf(t, version))
			old := c.Mount()
			c.UseBinary(harness.Binary(t))
			sh(t, mnt, `mkdir d; seq 1500000 >d/f; sync d/f`)
			hasSnapshots := releasedSince(version, "0.3.0")
			if hasSnapshots {
				sh(t, mnt, `mkdir origin; truncate -s 1M origin/holes; mkdir origin/.snap/s; "$1" snap clone origin/.snap/s d/cloned --conf "$2"
					mkdir d/.snap/before; fallocate --punch-hole -o 4M -l 4M d/f`, harness.Binary(t), c.Conf())
			}
			const sums = `find d -type f | sort | xargs cksum`
			before := sh(t, old, sums)
			if s := migrate(t, c, mnt+"/d", "--pool", "cold"); (s.Skipped > 0) != (version == "0.1.0") {
				t.Errorf("it says %v", s)
			}
			if version == "0.1.0" { // it does not release a single cap on request
				c.Unmount(old)
				c.Must("migrate", mnt+"/d", "--pool", "cold")
				c.UseBinary(harness.BinaryOf(t, version))
				old = c.Mount()
				c.UseBinary(harness.Binary(t))
			}
			wantLayout(t, mnt+"/d/f", fileLayout, "pool=cold")
			if hasSnapshots {
				sh(t, mnt, `mkdir d/.snap/after`)
				if diff := c.Must("snap", "diff", old+"/d/.snap/before", old+"/d/.snap/after", "--json"); !strings.Contains(diff, `"end": 10888896`) {
					t.Errorf("its diff misses the hole that was punched before the move: %s", diff)
				}
				sh(t, mnt, `rmdir d/.snap/{before,after} origin/.snap/s; seq 9999 >origin/holes`)
				awaitNoSnapshots(t, c)
				c.Must("migrate", mnt+"/origin", "--pool", "cold")
			}
			if after := sh(t, old, sums); after != before {
				t.Errorf("it reads:\n%s\nbefore:\n%s", after, before)
			}
			sh(t, old, `echo more >>d/f; sync d/f; cmp d/f "$1"/d/f`, mnt)
			c.Must("fsck")
		})
	}
}

func TestAMigrationSaysWhatItLeaves(t *testing.T) {
	c := snapCluster(t, oneOSD, harness.Secure(), harness.Args("--osd-size", "128MiB"))
	mnt := c.Mount()
	addPool(t, c, mnt, "cold", "size=1")
	c.Must("pool", "create", "unreachable", "size=1", "pg_num=2")
	sh(t, mnt, `mkdir d large; seq 9999 | tee d/open d/idle >d/damaged; sync d/*`)
	authRefused(t, c, "`capstan fs add-data-pool` makes it one", "migrate", mnt+"/d", "--pool", "unreachable", "--record", "nightly")
	saysEventually(t, c, []string{"MIGRATE_FAILING", "migration nightly"}, "health")
	c.Must("migrate", "--forget", "nightly")
	authRefused(t, c, "the data pools are data, cold", "migrate", mnt+"/d", "--pool", "cool")
	authRefused(t, c, "--unused", "migrate", mnt+"/d", "--pool", "cold", "--unused", "")
	authRefused(t, c, "without a path", "migrate", "--direct", "/d", "--pool", "cold", "--conf", createKey(c, "volume", "--path", "/d"))

	open, err := os.Open(mnt + "/d/open")
	must(t, err)
	markLost(t, c, mnt+"/d/damaged")
	out, err := c.Run("migrate", "--direct", "/d", "--pool", "cold")
	for _, want := range []string{"/d/damaged: it is damaged", "\nopen ", "moved 1 of 3 files", "skipped 1"} {
		if err == nil || !strings.Contains("\n"+out, want) {
			t.Errorf("it ends with %v, and does not say %q:\n%s", err, want, out)
		}
	}
	must(t, open.Close())
	must(t, os.Remove(mnt+"/d/damaged"))
	if s := migrate(t, c, mnt+"/d", "--pool", "cold"); s.Moved != 1 || s.InPool != 1 {
		t.Errorf("the second run says %v", s)
	}

	sum := sh(t, mnt, `head -c 80M /dev/urandom >large/f; sync large/f; cksum large/f`)
	authRefused(t, c, `the pool "cold" is too full`, "migrate", mnt+"/large", "--pool", "cold")
	if after := sh(t, c.Mount(), `cksum large/f`); after != sum {
		t.Errorf("the file has changed: %s", after)
	}
	migrate(t, c, mnt, "--from", "cold", "--pool", "data")
	awaitRetired(t, c, "cold")
}

func TestOneFileMoves(t *testing.T) {
	c := snapCluster(t, oneOSD)
	mnt := c.Mount()
	addPool(t, c, mnt, "cold", "size=1")
	sh(t, mnt, `mkdir -p d/sub; seq 9999 | tee top d/a d/b d/sub/a >d/other; ln -s a d/symlink`)
	for _, path := range [][]string{{mnt + "/d/a"}, {"--direct", "/d/b"}, {"--direct", "top"}} {
		if s := migrate(t, c, append(path, "--pool", "cold")...); s.Moved != 1 || s.Files != 1 {
			t.Errorf("%s: it says %v", path, s)
		}
	}
	for path, want := range map[string]string{"/d/other/": "not a directory", "/d/other/a": "not a directory",
		"/d/absent": "no such file", "/d/symlink": "no symbolic link"} {
		authRefused(t, c, want, "migrate", mnt+path, "--pool", "cold")
		authRefused(t, c, want, "migrate", "--direct", path, "--pool", "cold")
	}
	if found := sh(t, mnt, `"$1" find . --pool cold | sort | xargs`, harness.Binary(t)); strings.TrimSpace(found) != "./d/a ./d/b ./top" {
		t.Errorf("the pool has %s", found)
	}
}

// One full OSD stops the writes of all programs, and moving files away from it must end that.
func TestFilesLeaveAFullPool(t *testing.T) {
	c := snapCluster(t, harness.Secure(), harness.Args("--osds", "3", "--pool-size", "1", "--osd-size", "128MiB"))
	mnt := c.Mount()
	for osd, class := range []string{"ssd", "hdd", "hdd"} {
		c.Must("osd", "crush", "class", fmt.Sprint(osd), class)
	}
	c.Must("pool", "set", "meta", "class", "ssd")
	c.Must("pool", "set", "data", "class", "hdd")
	addPool(t, c, mnt, "flash", "size=1", "class=ssd")
	c.AwaitClean()
	must(t, setLayout(mkdir(t, mnt+"/d"), dirLayout+".pool", "flash"))
	sh(t, mnt, `mkdir filler; cd d; echo inline >small; for i in $(seq 8); do head -c 5M /dev/urandom >$i; done; sync .`)
	shellIn(t, mnt, "No space left", "dd if=/dev/urandom of=d/large bs=1M conv=fsync status=none")
	fillWithMetadata(t, c, mnt+"/filler")
	const sums = `cksum d/*`
	before := sh(t, mnt, sums)

	if s := migrate(t, c, "--direct", "/d", "--from", "flash", "--pool", "data", "--record", "nightly"); s.Moved != 10 {
		t.Errorf("it says %v", s)
	}
	testkit.Await(t, "programs can write again", func() error { return os.WriteFile(mnt+"/d/.new", noise(1, 1<<20), 0o644) })
	if after := sh(t, c.Mount(), sums); after != before {
		t.Errorf("the files read:\n%s\nbefore:\n%s", after, before)
	}
	c.Must("fsck")
}

// markLost makes reads of a short file's second megabyte fail, as after the loss of disks.
func markLost(t *testing.T, c *harness.Cluster, path string) {
	const size = 2 << 20
	must(t, os.Truncate(path, size))
	var st syscall.Stat_t
	must(t, syscall.Stat(path, &st))
	cfg, err := conf.Load(c.Conf())
	must(t, err)
	env, err := connect.ToolEnv(cfg)
	must(t, err)
	self := connect.NewInstance(wire.KindTool, 0)
	maps, err := env.DialMonitorsAs(t.Context(), self)
	must(t, err)
	defer maps.Close()
	osds := objecter.New(objecter.Config{Net: env.Net, Maps: maps, Self: msgr.Peer{Instance: self, Cluster: cfg.Cluster}})
	defer osds.Close()
	object := wire.DataObject(maps.FSMap().DataPool, wire.Ino(st.Ino), 0)
	r, err := osds.Do(t.Context(), object, []wire.ObjOp{{Kind: wire.ObjMarkLost, Off: size, Len: size}}, objecter.Options{})
	if err != nil || r.Errno != 0 {
		t.Fatalf("mark %v as lost: %v, errno %d", object, err, r.Errno)
	}
}
