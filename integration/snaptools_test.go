package integration

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/internal/app/snapclone"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

func TestSnapDiffRestoreAndClone(t *testing.T) {
	c := snapCluster(t)
	m := c.Mount()
	dir := mkdir(t, m+"/t")
	sh(t, dir, snapSample)
	first, before := takeSnapshot(t, dir, "first"), fullListing(t, dir)
	sh(t, dir, snapChanges)
	second, after := takeSnapshot(t, dir, "second"), fullListing(t, dir)

	diff := strings.Join(strings.Fields(c.Must("snap", "diff", first, second)), " ")
	for _, want := range []string{"renamed d/e -> moved/", "renamed d -> moved/f/d/", "modified moved/mid", "removed fifo", "added new/g", `odd\n`} {
		if !strings.Contains(diff, want) {
			t.Errorf("the diff lacks %q: %s", want, diff)
		}
	}
	if same := resultOf[[]snapdiff.Change](t, c, "snap", "diff", first, first); len(same) > 0 {
		t.Errorf("a snapshot differs from itself: %v", same)
	}
	if du := resultOf[[]printed.Snapshot](t, c, "snap", "du", dir); len(du) != 2 || du[0].KeptBytes < 25_000 || du[0].KeptBytes > 100_000 || du[0].Bytes < 26e6 {
		t.Errorf("du: %+v", du)
	}

	restored := resultOf[printed.Restored](t, c, "snap", "restore", first)
	wantListing(t, dir, before)
	wantListing(t, restored.Before, after)

	if totals := resultOf[snapclone.Totals](t, c, "snap", "clone", first, m+"/clone"); totals.CopiedBytes > 100 {
		t.Errorf("the clone copies data: %+v", totals)
	}
	wantListing(t, m+"/clone", before)
	refuses(t, c, []string{"exists"}, "snap", "clone", first, m+"/clone")
	refuses(t, c, []string{"Capstan mount"}, "snap", "clone", first, t.TempDir()+"/clone")
	refuses(t, c, []string{"not in a snapshot"}, "snap", "diff", dir, dir)
	refuses(t, c, []string{"not in a snapshot"}, "snap", "restore", dir)
	refuses(t, c, []string{"same directory"}, "snap", "diff", first, takeSnapshot(t, m+"/clone", "s"))

	want := treetest.Read(t, second, treetest.Contents)
	sh(t, m, "rmdir */.snap/*; rm -r t")
	testkit.Await(t, "only the clone's origin is left", func() bool { return len(resultOf[[]printed.Snapshot](t, c, "snap", "ls")) == 1 })
	sh(t, m+"/clone", snapChanges)
	treetest.Equal(t, treetest.Read(t, c.Mount()+"/clone", treetest.Contents), want)
	c.Must("fsck")
	must(t, os.RemoveAll(m+"/clone"))
	awaitNoSnapshots(t, c)
}

func TestSnapRestoreOfASubdirectory(t *testing.T) {
	c := snapCluster(t)
	m := c.Mount()
	for name, tc := range map[string]struct{ setup, change string }{
		"replaced by its child": {"true", "mv s old; mv old/d s"},
		"moved below itself":    {"true", "mv s old; mkdir s; mv old s/inner"},
		"first name removed":    {"mkdir s/e; ln s/d/f s/e/g", "rm s/d/f; echo more >>s/e/g"},
		"link split":            {"ln s/d/f s/g", "rm s/g; cp -a s/d/f s/g"},
		"changed while away":    {"true", "mv s/d ../away; echo x >>../away/f; touch ../away/n; mv ../away s/d"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := mkdir(t, m+"/"+name)
			sh(t, dir, "mkdir -p s/d o; seq 5000 >s/d/f; "+tc.setup)
			snap, want := takeSnapshot(t, dir, "s"), fullListing(t, dir+"/s")
			sh(t, dir, tc.change)
			if out, err := c.Run("snap", "restore", snap+"/s"); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			wantListing(t, dir+"/s", want)
		})
	}

	dir := mkdir(t, m+"/quota")
	sh(t, dir, "mkdir q; seq 9 | tee f >x; ln f g")
	snap, want := takeSnapshot(t, dir, "s"), fullListing(t, dir)
	sh(t, dir, "rm g; mv x q; setfattr -n ceph.quota.max_files -v 99 q")
	c.Must("snap", "restore", snap)
	wantListing(t, dir, want)

	dir = mkdir(t, m+"/links")
	sh(t, dir, "mkdir s o; seq 5000 | tee o/near >../far; ln o/near ../far s")
	snap = takeSnapshot(t, dir, "s")
	sh(t, dir, "echo 5001 | tee -a o/near >>../far")
	c.Must("snap", "restore", snap+"/s")
	sh(t, dir, "for f in s/near s/far; do seq 5000 | cmp - $f; done; for f in o/near ../far; do seq 5001 | cmp - $f; done")
}

func TestSnapRestoreRefusesBeforeAnyChange(t *testing.T) {
	c := snapCluster(t)
	dir := mkdir(t, c.Mount()+"/t")
	sh(t, dir, "mkdir d; touch d/f untouched")
	must(t, chattr(dir+"/untouched", immutableFlag))
	snap, before := takeSnapshot(t, dir, "s"), fullListing(t, dir)
	sh(t, dir, "mv d e; echo x >e/f; mkdir new new/.snap/own; touch z")
	after := fullListing(t, dir)
	refused := func(words ...string) {
		t.Helper()
		refuses(t, c, words, "snap", "restore", snap)
		wantListing(t, dir, after)
		sh(t, dir, `test "$(ls .snap)" = s`)
	}
	refused(dir+"/new", "has snapshots")
	must(t, os.Remove(dir+"/new/.snap/own"))
	for name, flag := range map[string]uint32{"": appendOnlyFlag, "/e": immutableFlag, "/e/f": immutableFlag, "/z": appendOnlyFlag} {
		must(t, chattr(dir+name, flag))
		refused(dir+name, "chattr")
		must(t, chattr(dir+name, 0))
	}
	c.Must("snap", "restore", snap)
	wantListing(t, dir, before)
}

func TestMirrorReportsCopiedHardLinks(t *testing.T) {
	c := snapCluster(t)
	m := c.Mount()
	sh(t, m, "mkdir -p from/q; seq 9 >from/f; ln from/f from/q/g")
	c.Must("quota", "on", m+"/from/q")
	c.Must("mirror", m+"/from", m+"/to")
	sh(t, m, "seq 10 >from/f")
	refuses(t, c, []string{`"links_not_kept":1`}, "mirror", m+"/from", m+"/to", "--json")
	sh(t, m, "cmp from/f to/q/g")
}

func TestMirrorRefusesATargetInItsSource(t *testing.T) {
	c := snapCluster(t)
	m := c.Mount()
	sh(t, m, "mkdir -p t/d out; ln -s t/d link; sync t/d out")
	want, sub := fullListing(t, m), c.Mount("--subdir", "/t/d")
	for _, target := range []string{m + "/link/new", m + "/link", m + "/t", m + "/t/new", c.Mount() + "/t/new", sub, sub + "/new"} {
		refuses(t, c, []string{"inside"}, "mirror", m+"/t", target)
	}
	wantListing(t, m, want)
	c.Must("mirror", m+"/t", m+"/t2")
	c.Must("mirror", m+"/t", c.Mount("--subdir", "/out"))
}

func TestSnapScheduleRetainsAndSurvivesAFailover(t *testing.T) {
	c := snapCluster(t)
	dir := mkdir(t, c.Mount()+"/t")
	takeSnapshot(t, dir, "manual")
	refuses(t, c, []string{"--keep"}, "snap", "schedule", dir, "--every", "1h")
	refuses(t, c, []string{"whole seconds"}, "snap", "schedule", dir, "--every", "1500ms", "--keep-last", "1")
	c.Must("snap", "schedule", dir, "--every", "1s", "--keep-last", "2")
	c.Kill("mds.a")
	c.Start()
	if s := resultOf[wire.SnapSchedule](t, c, "snap", "schedule", dir); s.EverySeconds != 1 || s.Last != 2 {
		t.Fatalf("schedule: %+v", s)
	}
	testkit.Await(t, "the newest two are retained", func() bool {
		list := resultOf[[]printed.Snapshot](t, c, "snap", "ls", dir)
		return len(list) == 3 && list[0].Name == "manual" && list[1].ID > list[0].ID+3
	})
	c.Must("snap", "schedule", dir, "--remove")
	if got := c.Must("snap", "schedule", dir); !strings.Contains(got, "no schedule") {
		t.Errorf("after --remove: %s", got)
	}
}

func TestLongMirrorResumesAfterCrashes(t *testing.T) {
	c, backup := snapCluster(t), snapCluster(t)
	source, target := mkdir(t, c.Mount()+"/t"), backup.Mount()+"/t"
	sh(t, source, snapSample+"; mkdir many; seq 200000 | split -l 2000 - many/")
	var previous treetest.Tree
	for _, change := range []string{"true", snapChanges, "mv many/a* new; rm many/b*; ln new/aa many/; mv big x; mv small big; mv x small", "rm -r new moved"} {
		sh(t, source, change)
		want, crashes := fullListing(t, source), 0
		for delay := 30 * time.Millisecond; ; delay += delay / 2 {
			ctx, cancel := context.WithTimeout(t.Context(), delay)
			cmd := exec.CommandContext(ctx, harness.Binary(t), "mirror", source, target)
			out, err := cmd.CombinedOutput()
			cancel()
			if err == nil {
				break
			} else if cmd.ProcessState != nil && cmd.ProcessState.ExitCode() > 0 {
				t.Fatalf("%v: %s", err, out)
			}
			crashes++
			if previous != nil {
				if got := fullListing(t, resultOf[printed.Round](t, c, "mirror", "--status", source, target).Snapshot); !maps.Equal(got, previous) && !maps.Equal(got, want) {
					t.Fatalf("after a crash, the target's snapshot is not whole:\n%+v", got)
				}
			}
		}
		t.Logf("%d crashes", crashes)
		wantListing(t, target, want)
		previous = want
		sh(t, target, "echo stray >stray; echo damage >>big")
	}
	last := resultOf[printed.Round](t, c, "mirror", source, target)
	wantListing(t, last.Snapshot, previous)
	if last.Changes > 0 || last.LagSeconds <= 0 {
		t.Errorf("an idle round: %+v", last)
	}
	sh(t, source, `test $(ls .snap | wc -l) = 1; test $(ls "$1/.snap" | grep -c ^mirror-) = 2`, target)
	refuses(t, c, []string{"not empty"}, "mirror", target, source)
}

func TestSnapshotsNeedAKeyWithThePermission(t *testing.T) {
	c := snapCluster(t, harness.Secure())
	admin, keys := c.Mount(), t.TempDir()
	sh(t, admin, "mkdir own other; seq 5000 | tee own/f >other/f; mkdir .snap/all own/.snap/s other/.snap/s; echo x >own/f")
	c.Must("auth", "create", "plain", "--path", "/own", "--out", keys+"/plain")
	c.Must("auth", "create", "taker", "--path", "/own", "--snapshots", "--out", keys+"/taker")
	plain, taker := c.Mount("--conf", keys+"/plain"), c.Mount("--conf", keys+"/taker")
	sh(t, plain, `test "$(ls .snap)" = s; seq 5000 | cmp .snap/s/f`)
	shellIn(t, plain, "not permitted", "mkdir .snap/t")
	shellIn(t, plain, "not permitted", "rmdir .snap/s")
	refuses(t, c, []string{"may take snapshots"}, "snap", "schedule", plain, "--every", "1h", "--keep-last", "1")
	refuses(t, c, []string{"unrestricted"}, "snap", "ls", "--conf", keys+"/taker")
	refuses(t, c, []string{"key"}, "snap", "clone", admin+"/other/.snap/s", taker+"/clone", "--conf", keys+"/taker")
	refuses(t, c, []string{"not permitted"}, "snap", "clone", plain+"/.snap/s", plain+"/clone", "--conf", keys+"/plain")
	c.Must("snap", "clone", taker+"/.snap/s", taker+"/clone", "--conf", keys+"/taker")
	sh(t, taker, "mkdir .snap/t; rmdir .snap/s")
	sh(t, plain, "echo 5001 >>clone/f; sync clone/f; seq 5001 | cmp clone/f")
}

func TestReleasedVersionsCannotDamageSnapshots(t *testing.T) {
	c := snapCluster(t)
	m := c.Mount()
	sh(t, m, "mkdir t free; seq 5000 >t/f; sync t/f")
	c.UseBinary(harness.BinaryOf(t, "0.2.0"))
	writer, old := c.Mount("-o", "restart"), c.Mount()
	c.UseBinary(harness.Binary(t))
	f, err := os.OpenFile(writer+"/t/f", os.O_WRONLY, 0)
	must(t, err)
	expectErrno(t, "a snapshot beside an old writer", os.Mkdir(m+"/t/.snap/s", 0o755), unix.EBUSY)
	sh(t, filepath.Dir(m), `grep -rh --include '*.log' --exclude-dir 'mnt*' snapshot . "$2" | grep -F "$1"`, writer, c.Dir)
	sh(t, m, "seq 5000 | cmp t/f") // which takes the writer's caps
	_, err = f.WriteAt([]byte("1"), 0)
	must(t, errors.Join(err, f.Sync(), writeSynced(writer+"/t/new", []byte("the refusal has left no trace"))))
	c.Must("mount", "--takeover", writer)
	takeSnapshot(t, m+"/t", "s")
	shellIn(t, old, "Read-only file system", "echo x >>t/f")
	sh(t, old, "seq 5000 | cmp t/f; seq 5000 >free/f; sync free/f")
	_, err = f.WriteString("upgraded")
	must(t, errors.Join(err, f.Sync(), f.Close()))
	sh(t, m, "seq 5000 | cmp t/.snap/s/f")
}

func TestCopiesFailIfAnOldMountHidesQuotas(t *testing.T) {
	const settings = "ceph.*.layout,ceph.quota.*"
	c := snapCluster(t, harness.Args("--osds", "1"))
	m := c.Mount()
	sh(t, m, "mkdir -p t/d; echo old >t/d/f; setfattr -n ceph.quota.max_files -v 9 t/d; mkdir t/.snap/s; rm -r t/d")
	c.UseBinary(harness.BinaryOf(t, "0.3.0"))
	old := c.Mount()
	c.UseBinary(harness.Binary(t))
	for _, command := range []struct {
		args   []string
		result string
	}{
		{[]string{"copy", old + "/t/.snap/s", old + "/copy"}, "copy"},
		{[]string{"snap", "restore", old + "/t/.snap/s"}, "t"},
		{[]string{"mirror", old + "/t", old + "/mirror"}, "mirror"},
	} {
		refuses(t, c, []string{"quotas, layouts and schedules are left out", settings}, command.args...)
		sh(t, m, `grep -x old "$1/d/f"; echo new >"$1/d/f"`, command.result)
		c.Must(append(command.args, "--skip-xattr", settings)...)
	}
}

func TestCloneAndUndeleteFailIfAnOldRankHidesQuotas(t *testing.T) {
	c := snapCluster(t, harness.WithBinary(harness.BinaryOf(t, "0.3.0")), harness.Args("--osds", "1"))
	c.UseBinary(harness.Binary(t))
	m := c.Mount()
	sh(t, m, "mkdir -p t/d; echo old >t/d/f; setfattr -n ceph.quota.max_files -v 9 t/d; mkdir t/.snap/s; rm -r t/d")
	leftOut := []string{"quotas, layouts and schedules are left out"}
	t.Run("clone", func(t *testing.T) {
		refuses(t, c, leftOut, "snap", "clone", m+"/t/.snap/s", m+"/clone")
		sh(t, m, "grep -x old clone/d/f")
	})
	t.Run("undelete", func(t *testing.T) {
		refuses(t, c, leftOut, "undelete", m+"/t/d")
		sh(t, m, "grep -x old t/d/f")
	})
}

func TestFullClusterDeletesSnapshots(t *testing.T) {
	c := snapCluster(t, harness.Args("--osds", "1", "--osd-size", "128MiB"))
	m := c.Mount()
	const write = "dd if=/dev/urandom of=t/f bs=1M count=50 conv=fsync"
	sh(t, m, "mkdir t; "+write+"; mkdir t/.snap/s; rm t/f")
	shellIn(t, m, "No space left", "dd if=/dev/urandom of=filler bs=1M conv=fsync")
	saysEventually(t, c, []string{"space is also held by 1 snapshots, the oldest being /t/.snap/s"}, "health")
	sh(t, m, "rmdir t/.snap/s")
	awaitNoSnapshots(t, c)
	testkit.Await(t, "the space returns", func() bool { return writeSynced(m+"/t/f", bytes.Repeat([]byte("x"), 20<<20)) == nil })
}

func TestDatabasesRecoverFromClonesTakenUnderLoad(t *testing.T) {
	need(t, "sqlite3")
	p := needPostgres(t)
	c := snapCluster(t, harness.Limit(15*time.Minute))
	a, b := c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other")
	live := mkdir(t, a+"/live")
	p.data = live + "/pg"
	p.init()
	p.start()
	defer func() { p.crash()() }()
	p.fill(2000)
	sh(t, live, `for mode in wal delete; do sqlite3 $mode "pragma journal_mode=$mode; create table a (x); create table b (x)"; done`)
	stopSQLite := keepRunning(t, scriptOf(0, live, `for mode in wal delete; do
		yes 'begin; insert into a values (randomblob(900)); insert into b values (1); commit;' |
		sed "1a .shell touch $1/$mode.committed" | sqlite3 "$1/$mode" & done; wait`))
	for _, mode := range []string{"wal", "delete"} {
		testkit.Await(t, "SQLite's first commit in mode "+mode, func() error { return unix.Access(live+"/"+mode+".committed", unix.F_OK) })
	}
	ended, committed := make(chan int), 0
	go func() { ended <- p.bench(2*time.Minute, true) }()
	testkit.Await(t, "transactions run", func() bool {
		committed = p.rows()
		return committed >= 100
	})
	snap := takeSnapshot(t, b+"/live", "s")
	later := p.rows()
	testkit.Await(t, "they go on", func() bool { return p.rows() >= later+50 })
	stopSQLite()
	p.crash()()
	<-ended

	c.Must("snap", "clone", snap, b+"/clone")
	p.data = b + "/clone/pg"
	p.start()
	p.check(committed)
	const query = `select count(*) > 0, count(*) = (select count(*) from b) from a; insert into a values (1); pragma integrity_check`
	if got := sh(t, b+"/clone", `sqlite3 wal "$1"; sqlite3 delete "$1"`, query); got != "1|1\nok\n1|1\nok\n" {
		t.Errorf("SQLite: %q", got)
	}
}

func TestCSIRestoresTheSnapshotOfADeletedVolume(t *testing.T) {
	c := snapCluster(t, harness.Secure())
	d, admin := startCSI(t, c, "node1"), c.Mount()
	id := d.create("data")
	sh(t, admin+"/volumes/data", snapSample+"; mkdir .snap/own d/.snap/own; mkdir -p ../.clone.restored/crashed/d")
	want := fullListing(t, admin+"/volumes/data")
	r, err := d.CreateSnapshot(t.Context(), &spec.CreateSnapshotRequest{Name: "s", SourceVolumeId: id})
	must(t, errors.Join(err, d.delete(id)))
	testkit.Await(t, "the volume is emptied", func() bool { return sh(t, admin, "ls -A volumes/.removed.data.*") == "" })
	restore := func(name string, size int64) error {
		source := &spec.VolumeContentSource_Snapshot{Snapshot: &spec.VolumeContentSource_SnapshotSource{SnapshotId: r.Snapshot.SnapshotId}}
		return csiErr(d.CreateVolume(t.Context(), &spec.CreateVolumeRequest{Name: name, VolumeCapabilities: []*spec.VolumeCapability{d.use},
			CapacityRange: &spec.CapacityRange{RequiredBytes: size}, VolumeContentSource: &spec.VolumeContentSource{Type: source}}))
	}
	d.wantCode(codes.AlreadyExists, restore(d.create("data"), 1<<30))
	d.wantCode(codes.OutOfRange, restore("restored", 1<<20))
	must(t, errors.Join(restore("restored", 1<<30), restore("restored", 1<<30)))
	must(t, csiErr(d.DeleteSnapshot(t.Context(), &spec.DeleteSnapshotRequest{SnapshotId: r.Snapshot.SnapshotId})))
	must(t, errors.Join(d.attach("restored"), d.stage("restored")))
	wantListing(t, d.path("stage"), want)
	must(t, errors.Join(d.unstage("restored"), d.detach("restored", d.node), d.delete("restored"), d.delete("data")))
	testkit.Await(t, "nothing is left", func() bool { return sh(t, admin, "ls -A volumes") == "" })
	awaitNoSnapshots(t, c)
}

func TestFsckFindsAndFreesOldData(t *testing.T) {
	c := snapCluster(t, harness.Secure())
	m := c.Mount()
	sh(t, m, "seq 5000 >f; mkdir .snap/s; echo x >f; seq 5000 >f; sync f; mkdir .snap/gone; rmdir .snap/gone")
	testkit.Await(t, "the second snapshot is trimmed", func() bool { return len(resultOf[[]printed.Snapshot](t, c, "snap", "ls")) == 1 })
	var st unix.Stat_t
	must(t, unix.Stat(m+"/f", &st))
	c.Unmount(m)
	h := holdKey(t, createKey(c, "faulty"))
	osds := objecter.New(objecter.Config{Net: h.net, Maps: h.maps, Self: h.self})
	defer osds.Close()
	keepFor := func(id wire.SnapID) {
		write := []wire.ObjOp{{Kind: wire.ObjWrite, Data: []byte("9"), DataLen: 1}}
		_, err := osds.Do(t.Context(), wire.DataObject(h.maps.FSMap().DataPool, wire.Ino(st.Ino), 0), write, objecter.Options{Keep: &wire.Keep{ID: id}})
		must(t, err)
	}
	keepFor(2)
	refuses(t, c, []string{"SNAPSHOT_LEFTOVER snapshot 2"}, "fsck")
	c.Kill("mds.a")
	testkit.Await(t, "the repair", func() bool {
		out, err := c.Run("fsck", "--repair")
		t.Log(out)
		return exitCode(err) == 1
	})
	c.Start()
	c.Must("fsck")

	keepFor(99) // the table has never had this id, so nothing proves that its snapshot was deleted
	refuses(t, c, []string{"SNAPSHOT_LOST snapshot 99"}, "fsck")
	c.Must("damage", "repair")
	says(t, c, []string{"freed 1 old versions"}, "damage", "accept", "--all")
	c.Start()
	c.Must("fsck")
	sh(t, c.Mount(), "seq 5000 | cmp .snap/s/f")
}
