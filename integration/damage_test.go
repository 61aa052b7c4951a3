package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// damagedTree has a hard link, and a clone whose source and snapshot are deleted. Each file has the
// output of seq 20000.
type damagedTree struct {
	t   *testing.T
	c   *harness.Cluster
	dir wire.Ino
}

var damagedTreeFiles = []string{"safe/f", "d/f", "d/sub/g", "d/link", "safe/link", "clone/f"}

// newDamagedTree leaves all of it stored in objects, and no MDS running.
func newDamagedTree(t *testing.T) *damagedTree {
	c := harness.Up(t, harness.Open(), harness.Args("--session-validity", "3s"))
	m := c.Mount()
	sh(t, m, `mkdir -p safe d/sub image; for f in safe/f d/f d/sub/g d/link image/f; do seq 20000 >$f; done
		ln d/link safe/link; mkdir image/.snap/s`)
	c.Must("snap", "clone", m+"/image/.snap/s", m+"/clone")
	sh(t, m, "rmdir image/.snap/s; rm -r image")
	var dir unix.Stat_t
	must(t, unix.Stat(m+"/d", &dir))
	c.Unmount(m)
	c.Stop()
	c.Start()
	c.Kill("mds.a")
	return &damagedTree{t, c, wire.Ino(dir.Ino)}
}

// lose removes those of the metadata objects that exist.
func (d *damagedTree) lose(names ...string) {
	cfg, err := conf.Load(d.c.Conf())
	must(d.t, err)
	env, err := connect.ToolEnv(cfg)
	must(d.t, err)
	self := connect.NewInstance(wire.KindTool, 0)
	maps, err := env.DialMonitorsAs(d.t.Context(), self)
	must(d.t, err)
	defer maps.Close()
	osds := objecter.New(objecter.Config{Net: env.Net, Maps: maps, Self: msgr.Peer{Instance: self, Cluster: maps.OSDMap().Cluster}})
	defer osds.Close()
	lost := 0
	for _, name := range names {
		steps := []wire.ObjOp{{Kind: wire.ObjStat}, {Kind: wire.ObjRemove}}
		r, err := osds.Do(d.t.Context(), wire.ObjectID{Pool: maps.FSMap().MetaPool, Name: name}, steps, objecter.Options{})
		must(d.t, err)
		if r.Errno == 0 {
			lost++
		}
	}
	if lost == 0 {
		d.t.Fatalf("none of %q exists", names)
	}
}

func (d *damagedTree) wantAllData(m string) {
	d.t.Helper()
	sh(d.t, m, `for f; do seq 20000 | cmp - $f; done`, damagedTreeFiles...)
}

func shardObjects(name func(shard int) string) (names []string) {
	for shard := range 16 {
		names = append(names, name(shard))
	}
	return names
}

func TestLosingAnyKindOfMetadataObjectDestroysNoData(t *testing.T) {
	dirs := func(of func(wire.Rank, int) wire.Ino) []string {
		return shardObjects(func(i int) string { return mds.DirObjectName(of(0, i%wire.SystemShards)) })
	}
	for _, kind := range []struct {
		name    string
		objects []string
		finding string // of fsck, if it is to repair the loss
	}{
		{"root", []string{mds.DirObjectName(wire.RootIno)}, ""},
		{"base", []string{mds.DirObjectName(wire.BaseDir(0))}, ""},
		{"strays", dirs(wire.StrayDir), ""},
		{"links", dirs(wire.LinksDir), ""},
		{"index", []string{mds.IndexObjectName(wire.FirstFreeIno)}, ""},
		{"snapshots", []string{mds.SnapshotTable}, ""},
		{"snapshots-offline", []string{mds.SnapshotTable}, "SNAPSHOT_TABLE"},
		{"holds", shardObjects(func(i int) string { return fmt.Sprintf("holds.1.%x", i) }), ""},
		{"holds-offline", shardObjects(func(i int) string { return fmt.Sprintf("holds.1.%x", i) }), "HOLD_MISSING"},
		{"journal", []string{"journal.0.head"}, "JOURNAL_DAMAGED"},
	} {
		t.Run(kind.name, func(t *testing.T) {
			d := newDamagedTree(t)
			d.lose(kind.objects...)
			if kind.finding != "" {
				d.repairOffline(kind.finding)
			} else {
				d.repairOnline()
			}
			d.c.Start()
			m := d.c.Mount()
			d.wantAllData(m)
			sh(t, m, "mkdir safe/.snap/new; rmdir safe/.snap/new; ln safe/f safe/f2; rm safe/f2") // rank 0 looks for data to free
			time.Sleep(2 * time.Second)
			d.c.Unmount(m)
			d.wantAllData(d.c.Mount())
			if strings.HasPrefix(kind.name, "snapshots") {
				d.c.Must("damage", "accept", "--all")
				d.wantAllData(d.c.Mount())
			}
			d.c.Must("fsck")
		})
	}
}

// repairOnline first gives the rank time to do harm. It may not serve until the repair.
func (d *damagedTree) repairOnline() {
	byHand := d.runMDS("z")
	saysEventually(d.t, d.c, []string{"mds.z at"}, "fs", "status")
	time.Sleep(2 * time.Second)
	out, err := d.c.Run("damage", "repair")
	d.t.Log(out)
	must(d.t, errors.Join(err, byHand.Process.Signal(syscall.SIGTERM), byHand.Wait()))
}

// runMDS starts a daemon. Unlike `dev up`, it does not wait for the ranks.
func (d *damagedTree) runMDS(name string) *exec.Cmd {
	byHand := exec.Command(harness.Binary(d.t), "mds", "--name", name, "--data", d.t.TempDir(), "--conf", d.c.Conf())
	byHand.Stderr = d.t.Output()
	must(d.t, byHand.Start())
	return byHand
}

func (d *damagedTree) repairOffline(finding string) {
	testkit.Await(d.t, "the repair", func() bool {
		out, err := d.c.Run("fsck", "--repair", "--undo-log", d.t.TempDir()+"/undo")
		d.t.Log(out)
		if exitCode(err) != 8 && !strings.Contains(out, finding) {
			d.t.Fatalf("fsck has not found %s", finding)
		}
		return exitCode(err) != 8
	})
}

func TestADamagedDirectoryIsRepairedWhileTheRestServes(t *testing.T) {
	d := newDamagedTree(t)
	d.lose(mds.DirObjectName(d.dir))
	c := d.c
	saysEventually(t, c, []string{`capstan_mon_health{code="RANK_FAILED",daemon="mon.a",severity="error"} 1`}, "metrics", "mon.a")
	c.Start()
	m, rank := c.Mount(), c.Proc("mds.a")
	if _, err := os.ReadDir(m + "/d"); errnoOf(err) != syscall.EIO {
		t.Fatalf("listing the damaged directory: %v, want EIO", err)
	}
	sh(t, m, "seq 20000 | cmp - safe/f; echo x >safe/new; sync safe/new")
	saysEventually(t, c, []string{"METADATA_DAMAGED", "/d"}, "health")
	says(t, c, []string{"/d: directory"}, "damage", "ls")

	says(t, c, []string{"rebuilt 1 directories"}, "damage", "repair")
	d.wantAllData(m)
	var paths []string
	for _, h := range resultOf[[]walk.Hurt](t, c, "damage", "ls") {
		paths = append(paths, h.Path)
	}
	if want := []string{"/d/f", "/d/sub"}; !slices.Equal(paths, want) {
		t.Errorf("listed %q, want %q", paths, want)
	}
	sh(t, m, "chmod 644 d/f; chmod 755 d/sub; sync d/f d/sub")
	saysEventually(t, c, []string{"no damage is known"}, "damage", "ls")
	if out, err := c.Run("health"); strings.Contains(out, "METADATA_DAMAGED") {
		t.Errorf("after the repair (%v):\n%s", err, out)
	}
	c.Must("fsck")
	if c.Proc("mds.a") != rank {
		t.Error("the rank has restarted")
	}
}

func TestADamagedFileIsNotCopiedAndIsRestoredFromItsSnapshot(t *testing.T) {
	c := snapCluster(t, harness.Args("--osds", "1", "--osd-size", "64MiB"))
	m, pattern := c.Mount(), []byte("these bytes stand once in the file, and nowhere else")
	sh(t, m, "mkdir d; seq 20000 >d/f; mkdir d/.snap/whole")
	must(t, os.WriteFile(m+"/d/f", append(bytes.Repeat([]byte("x"), 256<<10), pattern...), 0o644))
	sh(t, m, "mkdir d/.snap/damaged")
	c.Unmount(m)
	c.Stop()
	if rot(t, c, "osd.0", pattern) == 0 {
		t.Fatal("the data is not in the block file")
	}
	c.Start()
	m = c.Mount()
	refuses(t, c, []string{"input/output error"}, "copy", m+"/d", t.TempDir())
	refuses(t, c, []string{"input/output error"}, "copy", m+"/d/.snap/damaged", m+"/copy")
	refuses(t, c, []string{"input/output error", "lacks f"}, "mirror", m+"/d", m+"/standby")
	sh(t, m, `test -z "$(ls -A standby)"; rmdir standby/.snap/mirror-*-incomplete-* d/.snap/mirror-*`)
	const damage = ": checksum, bytes 262144-262195 of 262196; whole in /d/.snap/whole/f"
	saysEventually(t, c, []string{"/d/.snap/damaged/f" + damage, "/d/f" + damage}, "damage", "ls")

	sh(t, m, "cp d/.snap/whole/f d/f; sync d/f; seq 20000 | cmp - d/f")
	shellIn(t, m, "Input/output error", "cat d/.snap/damaged/f")
	sh(t, m, "rmdir d/.snap/damaged d/.snap/whole")
	awaitNoSnapshots(t, c)
	says(t, c, []string{"no damage is known"}, "damage", "ls")
	testkit.Await(t, "health without the damage", func() bool {
		out, err := c.Run("health")
		return exitCode(err) < 2 && !strings.Contains(out, "OBJECT_DAMAGED")
	})
}

// Unlike a read, a mapping shows the pages of a failed write on every kernel.
func TestAFailedWriteIsNotReadable(t *testing.T) {
	c := harness.Up(t, harness.Args(smallVolume...))
	m, old := c.Mount(), bytes.Repeat([]byte("o"), 1<<20)
	must(t, os.WriteFile(m+"/f", old, 0o644))
	f, err := os.OpenFile(m+"/f", os.O_RDWR, 0)
	must(t, err)
	defer func() { must(t, f.Close()) }()
	must(t, f.Sync())
	filler := wayOfWriting{size: 1 << 20, flags: os.O_SYNC, write: writeInPieces(128 << 10)}
	if _, err := filler.fill(m + "/fill"); errnoOf(err) != syscall.ENOSPC {
		t.Fatal(err)
	}
	mapped, err := unix.Mmap(int(f.Fd()), 0, len(old), unix.PROT_READ, unix.MAP_SHARED|unix.MAP_POPULATE)
	must(t, err)
	defer func() { must(t, unix.Munmap(mapped)) }()
	n, err := f.WriteAt(bytes.Repeat([]byte("N"), 500_000), 72_321)
	if errnoOf(err) != syscall.ENOSPC {
		t.Fatalf("the overwrite: %v, want ENOSPC", err)
	}
	// The last page goes after the reply, or before the next read.
	shown, got := bytes.Count(mapped[:(72_321+500_000)/4096*4096], []byte("N")), make([]byte, len(old))
	_, err = f.ReadAt(got, 0)
	must(t, err)
	if read := bytes.Count(got, []byte("N")); read != n || shown != n {
		t.Errorf("%d bytes were written, but a read has %d of them, and the mapping %d", n, read, shown)
	}
}

// newTwoRankTree has /safe on rank 0 and /far on rank 1, all stored in objects, and no MDS running.
func newTwoRankTree(t *testing.T) *damagedTree {
	c := harness.Up(t, harness.Open(), harness.Args("--ranks", "2", "--session-validity", "3s"))
	m := c.Mount()
	sh(t, m, `mkdir safe far; seq 20000 >safe/f; seq 20000 >far/f; setfattr -n ceph.dir.pin -v 1 far`)
	var dir unix.Stat_t
	must(t, unix.Stat(m+"/far", &dir))
	c.Unmount(m)
	m = c.Mount()
	sh(t, m, "getfattr -n ceph.dir.rbytes .") // or rank 1 may journal the sums of /far while it stops
	c.Unmount(m)
	for _, name := range []string{"mds.a", "mds.b"} {
		must(t, syscall.Kill(c.Proc(name).PID, syscall.SIGTERM))
	}
	saysEventually(t, c, []string{"rank 0   failed", "rank 1   failed"}, "fs", "status")
	return &damagedTree{t, c, wire.Ino(dir.Ino)}
}

// whileRank0Serves runs a repair beside a program that works in /safe, and checks the result.
func (d *damagedTree) whileRank0Serves(repair func(mount string)) {
	t, c := d.t, d.c
	for _, name := range []string{"x", "y", "z"} { // one ends if it finds its rank damaged
		byHand := d.runMDS(name)
		defer func() {
			must(t, byHand.Process.Kill())
			t.Logf("mds.%s: %v", name, byHand.Wait())
		}()
	}
	saysEventually(t, c, []string{"rank 0   active"}, "fs", "status")
	m, holder := c.Mount(), func() string { return strings.SplitN(c.Must("fs", "status"), "\n", 2)[0] }
	defer c.Unmount(m)
	stop, done, before := make(chan struct{}), make(chan error), holder()
	go func() {
		for i := 0; ; i++ {
			name := fmt.Sprint(m, "/safe/", i)
			err := errors.Join(os.WriteFile(name, make([]byte, 100<<10), 0o644), os.Rename(name, m+"/safe/last"))
			select {
			case <-stop:
			case <-time.After(10 * time.Millisecond):
				if err == nil {
					continue
				}
			}
			done <- err
			return
		}
	}()
	testkit.Await(t, "work on rank 0", func() bool { return unix.Access(m+"/safe/last", unix.F_OK) == nil })
	repair(m)
	close(stop)
	must(t, <-done)
	sh(t, m, "for f in safe/f far/f; do seq 20000 | cmp - $f; done; echo new >far/new; chmod 755 far; sync far/new far")
	if now := holder(); now != before {
		t.Errorf("rank 0 has gone from %s to %s", before, now)
	}
	c.Must("fsck")
}

func TestADamagedJournalStopsOnlyItsRank(t *testing.T) {
	d := newTwoRankTree(t)
	d.lose("journal.1.head")
	d.whileRank0Serves(func(string) {
		saysEventually(t, d.c, []string{"rank 1 is damaged"}, "health")
		out, err := d.c.Run("fsck", "--repair", "--undo-log", t.TempDir()+"/undo")
		if exitCode(err) != walk.ExitRepaired || !strings.Contains(out, "JOURNAL_DAMAGED") {
			t.Errorf("%v:\n%s", err, out)
		}
	})
}

func TestALostSubtreeRootIsRepairedWhileTheRestServes(t *testing.T) {
	d := newTwoRankTree(t)
	d.lose(mds.DirObjectName(wire.LinksDir(1, mds.ShardOf(d.dir))))
	d.whileRank0Serves(func(m string) {
		shellIn(t, m, "Input/output error", "cat far/f >/dev/null")
		saysEventually(t, d.c, []string{"METADATA_DAMAGED"}, "health")
		says(t, d.c, []string{"rebuilt 1 directories"}, "damage", "repair")
	})
}

// The overwrite moves the lost blocks into the snapshot's layer, and nothing reads them there.
func TestLostShardsStayListedInASnapshot(t *testing.T) {
	c := snapCluster(t, harness.Args("--osds", "3", "--pool-size", "3", "--pool-min-size", "1", "--pg-num-data", "2", "--pg-num-meta", "2"))
	c.Must("pool", "set", "data", "ec", "2+1")
	const write = "head -c 4M /dev/urandom | dd of=f bs=4M iflag=fullblock conv=notrunc,fsync"
	m := c.Mount()
	sh(t, m, write+"; mkdir .snap/s")
	c.Unmount(m)
	awaitCoding(t, c, "encoded", encodedAtLeast(4<<20-4096))
	c.AwaitClean()
	c.Kill("osd.0", "osd.1")
	sh(t, c.Dir, "rm -r osd.0 osd.1")
	c.Start()
	c.AwaitClean()
	saysEventually(t, c, []string{"/f: shards-lost"}, "damage", "ls")

	sh(t, c.Mount(), write)
	saysEventually(t, c, []string{"DATA_LOST"}, "health")
	list := resultOf[[]walk.Hurt](t, c, "damage", "ls")
	if len(list) != 1 || list[0].Path != "/.snap/s/f" || list[0].Cause != walk.CauseShardsLost {
		t.Errorf("listed %+v", list)
	}
	c.Must("damage", "accept", "--all")
	says(t, c, []string{"no damage is known"}, "damage", "ls")
}

// Each file ends in another data shard, so at least one of them needs an OSD that is out.
func TestShorteningAFileKeepsBytesWhoseShardsReturn(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "3", "--pool-size", "3", "--pool-min-size", "1", "--pg-num-data", "1", "--pg-num-meta", "2"))
	c.Must("pool", "set", "data", "ec", "2+1")
	data, m := noise(1, 4<<20), c.Mount()
	want := map[string][]byte{"/early": data[:1<<20+564], "/late": data[:3<<20+564]}
	for name := range want {
		must(t, writeSynced(m+name, data))
	}
	c.Unmount(m)
	awaitCoding(t, c, "encoded", encodedAtLeast(2*(4<<20-4096)))
	c.AwaitClean()
	for _, name := range []string{"osd.0", "osd.1"} {
		c.Kill(name)
		c.Must("osd", "out", name)
	}
	awaitCoding(t, c, "two holders are out", func(s mon.PoolCoding) bool { return s.Lost == 2 })

	m = c.Mount()
	for name, kept := range want {
		must(t, os.Truncate(m+name, int64(len(kept))))
		if _, err := os.ReadFile(m + name); !errors.Is(err, syscall.EIO) { // it waits for the OSD's truncation
			must(t, err)
		}
	}
	c.Start()
	for name, kept := range want {
		testkit.Await(t, name+" to be readable", func() error {
			_, err := os.ReadFile(m + name)
			return err
		})
		wantContents(t, m+name, kept)
	}
}
