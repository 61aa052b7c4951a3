package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/integration/internal/weakdisk"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon"
)

// readBackTime is longer than a new copy of a shard lies before it is read.
const readBackTime = 25 * time.Second

// tryBadDrain drains the OSDs of two servers onto spare disks that spoil the data which they store.
// The old disks are sound throughout, so nothing may be lost.
func tryBadDrain(t *testing.T, pool site.Pool) {
	fixed := 0 // OSDs of each server that stay
	if pool.OtherClass {
		fixed = 1
	}
	firstSpare := fixed + pool.ShardOSDs()
	c := newCampaign(t, pool, site.Options{Disks: true, OSDDisks: firstSpare + pool.ShardOSDs(), OSDSize: "128MiB"})
	defer c.ExplainFailure()
	var old, spare []site.OSD
	for i, s := range c.Servers {
		for _, o := range s.OSDs()[firstSpare:] {
			c.Admin.Must("capstan osd drain --no-wait " + o.ID())
		}
		if i > 0 {
			old, spare = append(old, s.OSDs()[fixed:firstSpare]...), append(spare, s.OSDs()[firstSpare:]...)
		}
	}
	c.awaitPlaced()
	c.writeBulk()
	c.client.Unmount()

	for i := range old {
		c.Admin.Must("capstan osd in " + spare[i].ID() + " && capstan osd drain --no-wait " + old[i].ID())
	}
	spoiled, spoiledAt := 0, time.Time{}
	testkit.Await(t, "data on the bad disks", func() bool {
		for _, o := range spare {
			spoiled += spoilData(t, o)
		}
		if spoiled > 0 && spoiledAt.IsZero() {
			spoiledAt = time.Now()
		}
		return spoiled > 0 && time.Since(spoiledAt) > readBackTime
	})
	t.Logf("the new disks have spoiled %d blocks, and now work", spoiled)

	c.awaitPlaced()
	for _, o := range old {
		c.Admin.Must("timeout 300 capstan osd drain " + o.ID())
	}
	c.client.Mount()
	c.wantFiles()
	c.Heal()
	c.wantProtected(c.Servers[1])
}

// awaitPlaced waits until no replica or shard is left to move. It gives up at once if data is lost.
func (c *campaign) awaitPlaced() {
	c.AwaitStatus("the end of all moves", func(s health.Status) bool {
		if slices.ContainsFunc(s.Coding, func(p mon.PoolCoding) bool { return p.Lost > 0 }) {
			c.t.Fatalf("shards are lost: %+v", s.Coding)
		}
		moving := func(p mon.PoolCoding) bool { return !p.Counted || p.Misplaced > 0 }
		return s.PGs.Clean == s.PGs.Total && s.PGs.Filling == 0 && !slices.ContainsFunc(s.Coding, moving)
	})
}

// spoilData overwrites the beginning of each block of random data in an OSD, and counts the new ones.
func spoilData(t *testing.T, o site.OSD) (spoiled int) {
	const mark = "SPOILED!"
	f, err := os.OpenFile(filepath.Join(o.Dir, dataFile), os.O_RDWR, 0)
	must(t, err)
	block := make([]byte, weakdisk.PageBytes)
	for off := int64(2 * len(block)); ; off += int64(len(block)) { // after the head
		if off, err = f.Seek(off, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			break
		}
		must(t, err)
		n, _ := f.ReadAt(block, off) // the last block may be short
		if looksRandom(block[:n]) && !strings.HasPrefix(string(block), mark) {
			_, err = f.WriteAt([]byte(mark), off)
			must(t, err)
			spoiled++
		}
	}
	must(t, errors.Join(f.Sync(), f.Close()))
	return spoiled
}

// tryFullMigration moves more files to a pool than its disks can take. Users must be able to write afterwards.
func tryFullMigration(t *testing.T, pool site.Pool) {
	const files = 48 // of 1 MiB
	c := newCampaign(t, site.Replicas, site.Options{Disks: true, OSDDisks: 1 + pool.ShardOSDs(), OSDSize: "128MiB"})
	defer c.ExplainFailure()
	c.Admin.Must("capstan config set balance_every 0") // it would make room on the fullest disk
	c.DivideClasses()
	class := "hdd"
	if pool.OtherClass {
		class = "ssd"
	}
	c.Admin.Must("capstan pool create cold pg_num=8 class=" + class + " && capstan fs add-data-pool cold")
	c.Admin.Must("capstan pool create filler pg_num=8 class=hdd && capstan fs add-data-pool filler")
	c.SetKind("cold", pool)
	c.awaitPlaced()
	c.fillHardDisks(84)
	c.client.Must(fmt.Sprintf("mkdir -p want/old && for i in $(seq %d); do head -c 1M /dev/urandom >want/old/$i; done && "+
		"cp -r want/old mnt && capstan sync mnt", files))
	c.client.Unmount()

	out, err := c.Admin.Run("capstan migrate --direct /old --pool cold --quiet --jobs 2")
	t.Log(out, c.Admin.Must("capstan osd df"))
	if err == nil || !strings.Contains(out, "too full") || strings.Contains(out, "moved 0 of") {
		t.Errorf("a migration that does not fit must move some files and then fail, and has ended with %v", err)
	}
	if pool.HasShards() {
		c.AwaitStatus("the end of encoding", func(s health.Status) bool {
			full := slices.ContainsFunc(s.Warnings, func(w health.Warning) bool { return w.Code == "OSD_FULL" })
			return full || len(s.Coding) == 1 && s.Coding[0].Counted && (s.Coding[0].WaitingBytes == 0 || s.Coding[0].Waits != "")
		})
	}
	c.client.Mount()
	c.client.Must("head -c 1M /dev/urandom >want/new && dd if=want/new of=mnt/new conv=fsync status=none")
	c.client.Must("rm -r mnt/filler") // as OSD_NEARFULL advises
	c.FollowAdvice()
	c.wantFiles()
}

// fillHardDisks writes to the pool "filler" until the fullest of its OSDs is within 2 % of a share.
func (c *campaign) fillHardDisks(pct uint64) {
	site.AwaitSuccess(c.t, c.client.Node, "mkdir -p mnt/filler && setfattr -n ceph.dir.layout.pool -v filler mnt/filler")
	var disks []string
	for _, s := range c.Servers {
		for _, o := range s.OSDs()[1:] {
			disks = append(disks, o.Name)
		}
	}
	for n, usedBefore := 0, uint64(0); ; n++ {
		var roomMiB, used uint64
		changedAt := time.Now()
		c.AwaitStatus("a report of the new usage", func(s health.Status) bool {
			last := used
			roomMiB, used = 1<<20, 0
			for _, o := range s.OSDs {
				if limit := o.Total / 100 * pct; slices.Contains(disks, o.Name) {
					roomMiB, used = min(roomMiB, (limit-min(o.Used, limit))>>20), used+o.Used>>20
				}
			}
			if used != last {
				changedAt = time.Now()
			}
			return used >= usedBefore && time.Since(changedAt) > 2*time.Second // each OSD reports once a second
		})
		if roomMiB < 3 {
			return
		}
		usedBefore = used + 1
		c.client.Must(fmt.Sprintf("for i in $(seq %d); do head -c 1M /dev/urandom >mnt/filler/%d.$i || exit; done; capstan sync mnt", roomMiB, n))
	}
}
