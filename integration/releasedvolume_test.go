package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/sampletree"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

// Each release writes a volume with two ranks and is killed with unflushed journals. This build
// must show the same tree, change it as a local file system does, and free all of it.
func TestReleasedVolumeOpensWhole(t *testing.T) {
	for _, version := range harness.Releases {
		t.Run(version, func(t *testing.T) { openReleasedVolume(t, version) })
	}
}

// storedPart is the state of some features. A release writes it, and this build checks it.
type storedPart interface {
	write(mnt string)
	checkAndRemove(mnt string)
}

func openReleasedVolume(t *testing.T, version string) {
	binary := harness.BinaryOf(t, version)
	args := []string{"--ranks", "2", "--mds-dir-split", "100", "--mds-balance=false", "--session-validity", "6s"}
	osds := 1
	if releasedSince(version, "0.3.0") {
		osds = 3 // for the profile 2+1
	}
	if version != "0.1.0" {
		args = append(args, "--secure", "--osds", strconv.Itoa(osds), "--osd-lease", "1s")
	}
	options := []harness.Option{harness.WithBinary(binary), harness.Args(args...), harness.Limit(20 * time.Minute)}
	var disk *encryptedDisk
	if releasedSince(version, "0.4.0") {
		disk = newEncryptedDisk(t)
		options = append(options, disk.options()...)
	}
	c := harness.Up(t, options...)
	var parts []storedPart
	var added *addedState
	if version != "0.1.0" {
		added = newAddedState(t, c, binary, osds)
		parts = append(parts, added)
	}
	if releasedSince(version, "0.6.0") {
		parts = append(parts, &storedMoves{t: t, c: c}, &storedSoftLimit{t: t, c: c})
	}
	if releasedSince(version, "0.5.0") {
		parts = append(parts, &storedMonitorChanges{t: t, c: c}, &storedAudit{t: t, c: c, version: version})
	}
	if releasedSince(version, "0.4.0") {
		parts = append(parts, &storedCompression{t: t, c: c}, &storedAdoptions{t: t, c: c}, &storedBucket{t: t, c: c, version: version})
	}
	if releasedSince(version, "0.3.0") {
		// This part is checked first, because it counts coded bytes, which deletions lower.
		parts = append(parts, newStoredFeatures(t, c, binary))
	}
	v := &releasedVolume{t: t, c: c, local: mkdir(t, t.TempDir()+"/top")}
	v.mount()
	mkdir(t, v.root)

	// A migration flushes the exporter's journal, so all of them come before the journaled files.
	for _, tree := range []string{"flushed", "journaled"} {
		v.onBoth(tree, sampletree.MakeDirs)
		v.pin(tree+"/shared", "ceph.dir.pin.shared")
		v.pin(tree+"/homes", "ceph.dir.pin.distributed")
	}
	v.pin("flushed/rank1", "ceph.dir.pin")
	v.onBoth("flushed", sampletree.Fill)
	v.matchLocal("before the flush")
	v.restart()
	v.pin("journaled/rank1", "ceph.dir.pin")
	for _, part := range parts {
		part.write(filepath.Dir(v.root))
	}
	v.onBoth("journaled", sampletree.Fill)
	v.onBoth("flushed", sampletree.Amend)
	// Recovery advances the mtime of every file that a dead mount could still have written to.
	c.Must("sync", v.root)
	c.Unmount(filepath.Dir(v.root))
	v.mount()
	strays := []*os.File{v.unlinkedFile("journaled/rank0"), v.unlinkedFile("journaled/rank1")}
	written, attributes := v.matchLocal("written by the release"), v.virtualXattrs()
	c.Must("sync", v.root)
	for i, n := range v.journalBytes() {
		if n < 50_000 { // a flushed one has a few thousand
			t.Fatalf("daemon %d has only %v bytes of journal to replay", i, n)
		}
	}
	c.Kill()
	c.KillMounts()
	for _, f := range strays {
		_ = f.Close() // fails, since the mount is gone
	}

	c.UseBinary(harness.Binary(t))
	if disk != nil {
		disk.reboot(c)
	}
	if added != nil {
		added.osd.kill()
		added.osd.start(t, harness.Binary(t))
	}
	c.Start()
	v.mount()
	v.matchExactly("after the upgrade", written)
	if got := v.virtualXattrs(); got != attributes {
		t.Errorf("virtual xattrs after the upgrade:\n%s\nbefore:\n%s", got, attributes)
	}
	v.fsck()
	for _, part := range slices.Backward(parts) {
		part.checkAndRemove(filepath.Dir(v.root))
	}

	v.onBoth("flushed", sampletree.Change)
	v.onBoth("journaled", sampletree.Change)
	changed := v.matchLocal("after the changes")
	v.restart()
	v.matchExactly("after a restart", changed)

	must(t, os.RemoveAll(v.root))
	c.Unmount(filepath.Dir(v.root))
	// The files that the killed mount had unlinked are kept for 20 validities of its session, in case it
	// returns. The later releases are tested meanwhile.
	leash.Hold(t, time.Hour, nil)
	t.Parallel()
	leash.Hold(t, leash.Limit, nil)
	testkit.Await(t, "strays and data objects are purged", func() bool {
		left := v.fsck().Sum
		return left.Strays == 0 && left.DataObjects == 0
	})
}

// releasedVolume is a tree on a cluster, and its twin on the local file system.
type releasedVolume struct {
	t           *testing.T
	c           *harness.Cluster
	root, local string
}

func (v *releasedVolume) mount() { v.root = v.c.Mount() + "/top" }

// restart stops the cluster cleanly, which flushes the journals.
func (v *releasedVolume) restart() {
	v.c.Must("sync", v.root)
	v.c.Unmount(filepath.Dir(v.root))
	v.c.Stop()
	v.c.Start()
	v.mount()
}

func (v *releasedVolume) onBoth(dir string, do func(dir string) error) {
	v.t.Helper()
	must(v.t, do(filepath.Join(v.local, dir)))
	must(v.t, do(filepath.Join(v.root, dir)))
}

func (v *releasedVolume) pin(dir, xattr string) {
	v.t.Helper()
	must(v.t, unix.Setxattr(filepath.Join(v.root, dir), xattr, []byte("1"), 0))
}

func (v *releasedVolume) unlinkedFile(dir string) *os.File {
	f, err := os.Create(filepath.Join(v.root, dir, "unlinked"))
	must(v.t, err)
	_, err = f.WriteString("open at the crash")
	must(v.t, err)
	must(v.t, f.Sync())
	must(v.t, os.Remove(f.Name()))
	return f
}

func (v *releasedVolume) journalBytes() (sizes []float64) {
	gauge := regexp.MustCompile(`(?m)^capstan_mds_journal_live_bytes\S* (\S+)`)
	for _, daemon := range []string{"mds.a", "mds.b"} {
		m := gauge.FindStringSubmatch(v.c.Must("metrics", daemon))
		if m == nil {
			v.t.Fatalf("%s does not report the size of its journal", daemon)
		}
		n, err := strconv.ParseFloat(m[1], 64)
		must(v.t, err)
		sizes = append(sizes, n)
	}
	return sizes
}

func (v *releasedVolume) virtualXattrs() string {
	var lines []string
	for _, tree := range []string{"flushed", "journaled"} {
		for _, spec := range []string{". rbytes", ". rfiles", ". rsubdirs", "rank1 pin", "rank1 rbytes",
			"shared pin.shared", "shared entries", "homes pin.distributed"} {
			dir, name, _ := strings.Cut(spec, " ")
			lines = append(lines, fmt.Sprintf("%s/%s=%s", tree, spec, vxattr(v.t, filepath.Join(v.root, tree, dir), name)))
		}
	}
	return strings.Join(lines, "\n")
}

func (v *releasedVolume) fsck() (report walk.Report) {
	v.t.Helper()
	must(v.t, json.Unmarshal([]byte(v.c.Must("fsck", "--json")), &report))
	return report
}

// portableAspects is what the same calls produce on every file system.
const portableAspects = treetest.Owner | treetest.HardLinks | treetest.LinkCount | treetest.DirLinkCount |
	treetest.SparseContents | treetest.AllXattrs

// read records all that programs can learn about the volume's files.
func (v *releasedVolume) read(when string) treetest.Tree {
	v.t.Helper()
	tree := treetest.Read(v.t, v.root, portableAspects|treetest.Atime|treetest.Mtime|treetest.Identity|treetest.Space)
	v.t.Logf("%s: comparing %d names", when, len(tree))
	return tree.Edited(func(e *treetest.Entry) {
		if e.Mode&unix.S_IFMT == unix.S_IFDIR {
			e.Size = 0
		}
	})
}

func (v *releasedVolume) matchLocal(when string) treetest.Tree {
	v.t.Helper()
	want := treetest.Read(v.t, v.local, portableAspects)
	got := v.read(when)
	treetest.Equal(v.t, got.Edited(func(e *treetest.Entry) {
		e.Ino = 0
		e.Allocated = 0
		e.Atime = unix.Timespec{}
		e.Mtime = unix.Timespec{}
		e.Ctime = unix.Timespec{}
	}), want)
	return got
}

// matchExactly only asks of the allocated space that it covers the data, since 0.1.0 estimates it.
func (v *releasedVolume) matchExactly(when string, want treetest.Tree) {
	v.t.Helper()
	got := v.read(when).Edited(func(e *treetest.Entry) { e.Allocated = min(e.Allocated, e.DataBytes) })
	treetest.Equal(v.t, got, want.Edited(func(e *treetest.Entry) { e.Allocated = e.DataBytes }))
}
