package integration

import (
	"maps"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/internal/app/snapclone"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// storedFeatures is what version 0.3.0 stores and 0.2.0 does not: snapshots, a clone, a schedule, a
// mirror, shards, user quotas and rate limits. All files lie in the coded pool.
type storedFeatures struct {
	t       *testing.T
	c       *harness.Cluster
	release string // the binary that writes them

	listings map[string]treetest.Tree // by directory, relative to the root
	rates    []wire.RateLimit
}

const (
	storedUserBytes = 2 << 20 // the default limit of a user, half of which is used
	storedRateBytes = 1 << 20 // a second
	storedBigBytes  = 5 << 20 // the file "big" of snapSample is a little larger
)

// storedUsers has a user for a mount of the release, and one for a mount of this build.
var storedUsers = [2]int{1000, 1001}

// newStoredFeatures makes the data pool encode everything that is written from now on.
func newStoredFeatures(t *testing.T, c *harness.Cluster, release string) *storedFeatures {
	need(t, "setfattr")
	need(t, "setfacl")
	c.Must("config", "set", "ec_after", "1ms")
	c.Must("pool", "set", "data", "ec", "2+1")
	return &storedFeatures{t: t, c: c, release: release, listings: map[string]treetest.Tree{}}
}

// write runs with the release.
func (s *storedFeatures) write(mnt string) {
	s.writeSnapshots(mnt)
	s.writeLimits(mnt)
	s.c.Must("snap", "schedule", mkdir(s.t, mnt+"/scheduled"), "--every", "2s", "--keep-last", "2")
	s.c.Must("sync", mnt)
	awaitCoding(s.t, s.c, "the release encodes", encodedAtLeast(2*storedBigBytes))
}

func (s *storedFeatures) writeSnapshots(mnt string) {
	t, c := s.t, s.c
	source := mkdir(t, mnt+"/source")
	sh(t, source, snapSample)
	first := fullListing(t, source)
	c.Must("snap", "clone", takeSnapshot(t, source, "first"), mnt+"/clone")
	sh(t, source, snapChanges)
	second := fullListing(t, source)
	takeSnapshot(t, source, "second")
	c.Must("mirror", source, mnt+"/mirror")
	sh(t, source, "echo not mirrored yet >>new/g")
	sh(t, mnt+"/clone", "echo no longer shared >>d/e/mid")
	s.listings = map[string]treetest.Tree{
		"source/.snap/first":  first,
		"source/.snap/second": second,
		"source":              fullListing(t, source),
		"mirror":              second,
		"clone":               fullListing(t, mnt+"/clone"),
	}
}

func (s *storedFeatures) writeLimits(mnt string) {
	t, c := s.t, s.c
	users := mkdir(t, mnt+"/users")
	c.Must("quota", "set", users, "--default-user", "--bytes", strconv.Itoa(storedUserBytes))
	c.Must("quota", "set", users, "--group", "50", "--files", "1")
	for _, uid := range storedUsers {
		path := users + "/" + strconv.Itoa(uid)
		storeAt(t, path, noise(1, storedUserBytes/2), 0)
		must(t, os.Chown(path, uid, uid))
	}
	must(t, os.Chown(users, 0, 50))
	awaitCounted(t, c, users)

	c.Must("volume", "create", "slow", "--size", "1GiB")
	c.Must("rate", "set", "volume", "slow", "--bytes", strconv.Itoa(storedRateBytes))
	createKey(c, "batch")
	c.Must("rate", "set", "key", "batch", "--ops", "50")
	s.rates = s.rateLimits()
}

func (s *storedFeatures) rateLimits() []wire.RateLimit {
	var limits []wire.RateLimit
	for _, row := range resultOf[[]mon.RateStatus](s.t, s.c, "rate", "ls") {
		limits = append(limits, row.RateLimit)
	}
	return limits
}

// checkAndRemove runs with this build, which has not been finalized. It uses each feature further.
func (s *storedFeatures) checkAndRemove(mnt string) {
	s.checkShards()
	s.checkSchedule(mnt + "/scheduled")
	s.checkMirror(mnt+"/source", mnt+"/mirror")
	s.checkSnapshots(mnt)
	s.checkLimits(mnt)

	s.c.Must("volume", "rm", "slow")
	sh(s.t, mnt, "rmdir {source,mirror,scheduled}/.snap/*; rm -r source mirror scheduled clone clone2 users")
}

// checkShards reads everything without one OSD, so that some ranges are decoded from parity.
func (s *storedFeatures) checkShards() {
	t, c := s.t, s.c
	coding := awaitCoding(t, c, "the shards are counted", encodedAtLeast(2*storedBigBytes))
	if coding.Profile != "2+1" || coding.ShardBytes < coding.Bytes*3/2 || coding.Lost > 0 {
		t.Errorf("coding after the upgrade: %+v", coding)
	}
	c.Kill("osd.1")
	mnt := c.Mount()
	for _, dir := range slices.Sorted(maps.Keys(s.listings)) {
		wantListing(t, mnt+"/"+dir, s.listings[dir])
	}
	c.Start()
	c.AwaitClean()

	before := awaitCoding(t, c, "the shards are back", encodedAtLeast(2*storedBigBytes)).Bytes
	storeAt(t, mnt+"/users/of-root", noise(2, 4<<20), 0)
	awaitCoding(t, c, "this build encodes", encodedAtLeast(before+4<<20))
	c.Unmount(mnt)
}

func (s *storedFeatures) checkSchedule(dir string) {
	t, c := s.t, s.c
	if got := resultOf[wire.SnapSchedule](t, c, "snap", "schedule", dir); got.EverySeconds != 2 || got.Last != 2 {
		t.Errorf("the schedule after the upgrade: %+v", got)
	}
	since := time.Now()
	testkit.Await(t, "the schedule takes a snapshot and retains two", func() bool {
		list := resultOf[[]printed.Snapshot](t, c, "snap", "ls", dir)
		return len(list) == 2 && list[1].Created.After(since)
	})
	c.Must("snap", "schedule", dir, "--remove")
}

func (s *storedFeatures) checkMirror(source, target string) {
	t := s.t
	sh(t, source, "echo upgraded >added")
	round := resultOf[printed.Round](t, s.c, "mirror", source, target)
	if round.Changes == 0 || round.Bytes > 1<<20 {
		t.Errorf("the mirror did not copy just the changes: %+v", round)
	}
	wantListing(t, round.Snapshot, fullListing(t, source))
}

// checkSnapshots changes the data that the release's snapshots share with a tree and a clone.
func (s *storedFeatures) checkSnapshots(mnt string) {
	t, c := s.t, s.c
	first, second := mnt+"/source/.snap/first", mnt+"/source/.snap/second"
	says(t, c, []string{"d/e -> moved/"}, "snap", "diff", first, second)
	if totals := resultOf[snapclone.Totals](t, c, "snap", "clone", second, mnt+"/clone2"); totals.SharedBytes < storedBigBytes {
		t.Errorf("a clone of the release's snapshot shares too little: %+v", totals)
	}
	c.Must("snap", "restore", first)
	sh(t, mnt+"/clone", snapChanges)

	fresh := c.Mount()
	wantListing(t, fresh+"/source", s.listings["source/.snap/first"])
	wantListing(t, fresh+"/clone2", s.listings["source/.snap/second"])
	for _, dir := range []string{"source/.snap/first", "source/.snap/second"} {
		wantListing(t, fresh+"/"+dir, s.listings[dir])
	}
	sh(t, fresh, "cmp clone/big source/.snap/second/big")
	c.Unmount(fresh)
}

// checkLimits finds the limits in force for mounts of the release and of this build.
func (s *storedFeatures) checkLimits(mnt string) {
	t, c := s.t, s.c
	wantUsageOfWalk(t, c, mnt+"/users", "after the upgrade")
	failsWith(t, "the group's second inode", os.Chown(mnt+"/users/1000", -1, 50), syscall.EDQUOT)
	if got := s.rateLimits(); len(got) != 2 || !slices.Equal(got, s.rates) {
		t.Errorf("rate limits after the upgrade: %+v, want %+v", got, s.rates)
	}
	for i, binary := range []string{s.release, harness.Binary(t)} {
		c.UseBinary(binary)
		whole, slow := c.Mount("-o", "allow_other"), c.Mount("--subdir", "volumes/slow")
		c.UseBinary(harness.Binary(t))
		uid := storedUsers[i]
		onThreadOf(t, uintptr(uid), func() { wantRoom(t, whole+"/users/more-"+strconv.Itoa(uid), storedUserBytes/2) })
		s.wantSlowed(slow + "/f")
		c.Unmount(whole)
		c.Unmount(slow)
	}
}

// wantSlowed writes until the monitors say that the limit slows a client. The clock gives only a
// lower bound, which a busy machine would meet without any limit.
func (s *storedFeatures) wantSlowed(path string) {
	t := s.t
	// Each batch alone must meet the limit, since the pauses between them grow.
	const block, batch = 32 << 10, 3 * storedRateBytes
	f, err := os.Create(path)
	must(t, err)
	start, written := time.Now(), 0
	testkit.Await(t, "the rate limit slows a writer", func() bool {
		for range batch / block {
			_, err := f.WriteAt(make([]byte, block), 0)
			must(t, err)
		}
		written += batch
		rows := resultOf[[]mon.RateStatus](t, s.c, "rate", "ls")
		return slices.ContainsFunc(rows, func(r mon.RateStatus) bool { return r.BytesUsed.Limited > 0 })
	})
	if took := time.Since(start); float64(written) > 1.8*storedRateBytes*took.Seconds() {
		t.Errorf("wrote %d bytes in %v", written, took)
	}
	must(t, f.Close())
}
