package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

// snapSample fills a directory with each kind of entry, and syncs nothing.
const snapSample = `mkdir -p d/e/f empty; echo inline >small; seq 900000 >big; seq 5000 >d/e/mid; seq 3000 >d/linked
	ln d/linked link; ln -s d/e sym; mkfifo fifo; truncate -s 20M sparse; echo x >$'odd\n\e[1m name'
	setfattr -n user.a -v 1 small; setfacl -m u:7:r big; setfacl -d -m u:7:rx d; chown 5:6 d/e/mid; chmod 4750 d/e/mid`

// snapChanges changes all of it.
const snapChanges = `echo more >>small; dd if=/dev/zero of=big bs=5000 seek=3 count=1 conv=notrunc status=none
	truncate -s 100 d/e/mid; mv d/e moved; mv d moved/f/; echo more >>link; ln big big2; ln -sfn other sym
	rm fifo odd*; rmdir empty; echo file >empty; setfattr -x user.a small; chmod 600 sparse; mkdir new; seq 9000 >new/g`

// fullListing describes all that a snapshot, a clone or a mirror must keep.
func fullListing(t *testing.T, dir string) treetest.Tree {
	t.Helper()
	return treetest.Read(t, dir, treetest.Owner|treetest.LinkCount|treetest.Contents|treetest.Xattrs|treetest.Mtime)
}

func wantListing(t *testing.T, dir string, want treetest.Tree) {
	t.Helper()
	treetest.Equal(t, fullListing(t, dir), want)
}

func takeSnapshot(t *testing.T, dir, name string) string {
	t.Helper()
	must(t, os.Mkdir(dir+"/.snap/"+name, 0o755))
	return dir + "/.snap/" + name
}

// snapCluster frees the space of deleted snapshots sooner than by default.
func snapCluster(t *testing.T, opts ...harness.Option) *harness.Cluster {
	need(t, "setfattr")
	need(t, "setfacl")
	return harness.Up(t, append(opts, harness.Args("--session-validity", "6s"))...)
}

func resultOf[T any](t *testing.T, c *harness.Cluster, args ...string) (result T) {
	t.Helper()
	must(t, json.Unmarshal([]byte(c.Must(append(args, "--json")...)), &result))
	return result
}

func awaitNoSnapshots(t *testing.T, c *harness.Cluster) {
	t.Helper()
	testkit.Await(t, "all snapshots are trimmed", func() bool {
		time.Sleep(time.Second)
		return len(resultOf[[]printed.Snapshot](t, c, "snap", "ls")) == 0
	})
	c.Must("fsck")
}

func TestSnapshotsThroughMounts(t *testing.T) {
	c := snapCluster(t, harness.Among(2))
	a, b := c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other")
	for name, check := range map[string]func(t *testing.T, a, b string){
		"contents": snapshotKeepsATree, "mapping": snapshotHasMappedPages, "links": snapshotKeepsWhatLeaves,
		"read-only": snapshotIsReadOnly, "permissions": snapshotKeepsPermissions, "real": realSnapDirStays,
		"causality": snapshotShowsCauses,
	} {
		t.Run(name, func(t *testing.T) { check(t, mkdir(t, a+"/"+name), b+"/"+name) })
	}
	c.Must("fsck")
	sh(t, a, `shopt -s nullglob; rmdir */.snap/* */*/.snap/*`)
	awaitNoSnapshots(t, c)
}

func snapshotKeepsATree(t *testing.T, a, b string) {
	sh(t, a, snapSample)
	first := takeSnapshot(t, b, "first")
	takeSnapshot(t, b+"/d/e", "nested")
	before, nested := fullListing(t, a), fullListing(t, a+"/d/e")
	sh(t, a, snapChanges)
	second, after := takeSnapshot(t, a, "second"), fullListing(t, b)
	wantListing(t, b+"/moved/.snap/nested", nested)
	shellIn(t, b, "not empty", "rm -r *")
	sh(t, b, "rmdir moved/.snap/nested moved; test -z $(ls -A)")
	wantListing(t, first, before)
	wantListing(t, second, after)
}

func snapshotHasMappedPages(t *testing.T, a, b string) {
	must(t, os.WriteFile(a+"/f", make([]byte, 1<<16), 0o644))
	f, err := os.OpenFile(a+"/f", os.O_RDWR, 0)
	must(t, err)
	mem, err := unix.Mmap(int(f.Fd()), 0, 1<<16, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, errors.Join(err, f.Close()))
	for i := range byte(4) {
		mem[9000] = i + 1
		takeSnapshot(t, b, fmt.Sprint(i))
	}
	mem[9000] = 99
	must(t, errors.Join(unix.Msync(mem, unix.MS_SYNC), unix.Munmap(mem)))
	for i := range byte(4) {
		data, err := os.ReadFile(fmt.Sprint(b, "/.snap/", i, "/f"))
		must(t, err)
		if data[9000] != i+1 {
			t.Errorf("snapshot %d has the byte %d", i, data[9000])
		}
	}
}

func snapshotKeepsWhatLeaves(t *testing.T, a, b string) {
	sh(t, a, `mkdir -p in/d out; for f in in/d/f in/g in/own out/shared out/later; do seq 5000 >$f; done; ln out/shared in; ln in/own out`)
	snap, want := takeSnapshot(t, b+"/in", "s"), fullListing(t, a+"/in")
	sh(t, a, `echo x >out/shared; mv in/d in/g out; rm in/own; mv out/later in; for f in out/d/f out/g out/own; do echo x >$f; sync $f; done; rm -r out`)
	wantListing(t, snap, want)
}

func snapshotIsReadOnly(t *testing.T, a, b string) {
	sh(t, a, "mkdir d; echo x >f; cp /bin/true .")
	snap := takeSnapshot(t, b, "s")
	for _, script := range []string{"echo >>f", "touch f", "touch g", "chmod 600 f", "rm f", "mv f g", "ln f g", "mkdir e", "rmdir d", "setfattr -n user.a f", "ln -s f g"} {
		shellIn(t, snap, "Read-only file system", script)
	}
	shellIn(t, b, "File exists", "mkdir .snap/s")
	sh(t, b, `.snap/s/true; echo y >f; cp .snap/s/f f; grep -q x f; test "$(cd .snap/s/d; /bin/pwd -P)" = $PWD/.snap/s/d`)
}

func snapshotKeepsPermissions(t *testing.T, a, b string) {
	const user = "setpriv --reuid 1000 --regid 1000 --clear-groups "
	sh(t, a, "chmod 777 .; echo x | tee open closed acl; chmod 600 closed acl; setfacl -m u:1000:r acl; install -d -o 1000 own")
	takeSnapshot(t, a, "s")
	sh(t, a, "chmod 600 open acl; chmod 644 closed")
	shellIn(t, b, "", user+"cat .snap/s/open .snap/s/acl; "+user+"mkdir own/.snap/s")
	for _, script := range []string{"cat .snap/s/closed", "mkdir .snap/t", "rmdir .snap/s"} {
		shellIn(t, b, "Permission denied", user+script)
	}
}

func realSnapDirStays(t *testing.T, a, b string) {
	sh(t, a, "mkdir d; echo x >d/f")
	must(t, unix.Rename(a+"/d", a+"/.snap"))
	sh(t, b, `mkdir ../copy; "$1" copy . ../copy; "$1" copy . ../copy; grep -q x ../copy/.snap/f; rm -r ../copy`, harness.Binary(t))
	sh(t, b, "grep -q x .snap/f; mv .snap d; mkdir .snap/s; grep -q x .snap/s/d/f")
}

// snapshotShowsCauses has each host append to its own open files, without a sync, after the other has.
func snapshotShowsCauses(t *testing.T, a, b string) {
	const record = 700
	var files [4]*os.File
	for i := range files {
		f, err := os.Create(mkdir(t, fmt.Sprint([]string{a, b}[i%2], "/", i)) + "/f")
		must(t, err)
		files[i] = f
		defer func() { must(t, f.Close()) }()
	}
	var written atomic.Int64
	var stop atomic.Bool
	var writers errgroup.Group
	writers.Go(func() (err error) {
		for n := int64(0); err == nil && !stop.Load(); n = written.Add(1) {
			_, err = files[n%4].Write(bytes.Repeat([]byte{'x'}, record))
			time.Sleep(200 * time.Microsecond)
		}
		return err
	})
	defer func() {
		stop.Store(true)
		must(t, writers.Wait())
	}()
	for round := range 20 {
		first, snap, last := written.Load(), takeSnapshot(t, b, fmt.Sprint(round)), written.Load()+1
		var n [4]int64
		for i := range n {
			data, err := os.ReadFile(fmt.Sprint(snap, "/", i, "/f"))
			must(t, err)
			n[3-i] = int64(bytes.Count(data, []byte{'x'}) / record)
		}
		if sum := n[0] + n[1] + n[2] + n[3]; !slices.IsSorted(n[:]) || n[3]-n[0] > 1 || sum < first || sum > last {
			t.Fatalf("%s has %v records, and was taken between %d and %d", snap, n, first, last)
		}
	}
}

func TestSnapshotFileStaysOpenAcrossATakeover(t *testing.T) {
	c := snapCluster(t)
	m := c.Mount("-o", "restart")
	sh(t, m, `mkdir d; seq 90000 >d/f; mkdir .snap/s; rm -r d; cd .snap/s/d; exec 3<f
		(cd /; "$1" mount --takeover "$2" 3<&-); cmp <(seq 90000) - <&3; test "$(ls)" = f`, harness.Binary(t), m)
}
