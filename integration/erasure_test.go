package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// eagerCluster lets data hardly rest, once a pool has a profile.
func eagerCluster(t *testing.T, osds int, opts ...harness.Option) *harness.Cluster {
	t.Helper()
	opts = append(opts, harness.Args("--osds", fmt.Sprint(osds), "--osd-size", "256MiB", "--balance-every", "0"))
	c := harness.Up(t, opts...)
	c.Must("config", "set", "ec_after", "1ms")
	return c
}

func dataCoding(t *testing.T, c *harness.Cluster) mon.PoolCoding {
	t.Helper()
	var pools []mon.PoolUsage
	must(t, json.Unmarshal([]byte(c.Must("df", "--json")), &pools))
	return *pools[slices.IndexFunc(pools, func(p mon.PoolUsage) bool { return p.Name == "data" })].Coding
}

func awaitCoding(t *testing.T, c *harness.Cluster, what string, ok func(mon.PoolCoding) bool) (last mon.PoolCoding) {
	t.Helper()
	defer func() { t.Logf("%s: %+v", what, last) }()
	testkit.Await(t, what, func() bool {
		last = dataCoding(t, c)
		return last.Counted && ok(last)
	})
	return last
}

func encodedAtLeast(bytes uint64) func(mon.PoolCoding) bool {
	return func(s mon.PoolCoding) bool { return s.Bytes >= bytes && s.WaitingBytes+s.Degraded+s.Misplaced == 0 }
}

func noise(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b) // it never fails
	return b
}

func storeAt(t *testing.T, path string, data []byte, off int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	must(t, err)
	_, err = f.WriteAt(data, off)
	must(t, errors.Join(err, f.Sync(), f.Close()))
}

// wantStored reads files through a new mount, which has nothing cached.
func wantStored(t *testing.T, c *harness.Cluster, when string, files map[string][]byte) {
	t.Helper()
	mnt := c.Mount()
	for name, want := range files {
		if got, err := os.ReadFile(mnt + "/" + name); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%s: %s has %d bytes that are not the %d written: %v", when, name, len(got), len(want), err)
		}
	}
	c.Unmount(mnt)
}

func warningCodes(t *testing.T, c *harness.Cluster) (codes []string) {
	t.Helper()
	var s health.Status
	must(t, json.Unmarshal([]byte(c.Must("status", "--json")), &s))
	for _, w := range s.Warnings {
		codes = append(codes, w.Code)
	}
	return codes
}

// A pool is encoded in place, changed, snapshotted, split, drained and decoded again.
func TestLongErasureCodedPoolKeepsItsFiles(t *testing.T) {
	const size = 24<<20 + 12345
	c := eagerCluster(t, 7)
	mnt, data := c.Mount(), noise(1, size)
	storeAt(t, mnt+"/big", data, 0)
	files := map[string][]byte{"big": data}
	c.Must("pool", "set", "data", "ec", "4+2")
	s := awaitCoding(t, c, "encoded", encodedAtLeast(24<<20))
	if s.ShardBytes != s.Bytes*3/2 || s.SpareOSDs != 2 || !strings.Contains(c.Must("status"), "24 MiB encoded") {
		t.Errorf("%+v\n%s", s, c.Must("status"))
	}
	wantStored(t, c, "encoded", files)

	must(t, os.Mkdir(mnt+"/.snap/before", 0o755))
	files[".snap/before/big"] = slices.Clone(data)
	for i, off := range []int{5, 4<<20 - 100, 9 << 20, 13<<20 + 4095} {
		patch := noise(byte(2+i), 200+i*700_000)
		storeAt(t, mnt+"/big", patch, int64(off))
		copy(data[off:], patch)
	}
	f, err := os.OpenFile(mnt+"/big", os.O_RDWR, 0)
	must(t, err)
	must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 17<<20+1, 1<<20))
	must(t, errors.Join(f.Truncate(21<<20+7), f.Truncate(22<<20), f.Close()))
	clear(data[17<<20+1 : 18<<20+1])
	clear(data[21<<20+7:])
	files["big"] = data[:22<<20]
	wantStored(t, c, "changed", files)

	testkit.Await(t, "the pool is at rest and splits", func() bool {
		_, err := c.Run("pool", "set", "data", "pg_num", "40")
		return err == nil
	})
	c.Must("osd", "drain", "6")
	awaitCoding(t, c, "split and drained", encodedAtLeast(16<<20))
	if out, err := c.Run("osd", "drain", "5"); err == nil || !strings.Contains(out, "4+2 needs 6 OSDs") {
		t.Errorf("a drain that leaves five OSDs: %v\n%s", err, out)
	}
	c.Kill("osd.6", "osd.0")
	wantStored(t, c, "a holder and the drained OSD are down", files)
	c.Start()
	c.AwaitClean()

	c.Must("pool", "set", "data", "ec", "off")
	awaitCoding(t, c, "decoded", func(s mon.PoolCoding) bool { return s.Objects == 0 })
	wantStored(t, c, "decoded", files)
}

// shardHolders returns the OSDs with shards of the first PG that has any.
func shardHolders(t *testing.T, c *harness.Cluster) (names []string) {
	t.Helper()
	testkit.Await(t, "a PG reports its holders", func() bool {
		var rows []struct{ Coding *wire.CodingStat }
		must(t, json.Unmarshal([]byte(c.Must("pg", "ls", "--json")), &rows))
		for _, r := range rows {
			if r.Coding != nil && r.Coding.Counted && r.Coding.Objects > 0 {
				for _, id := range r.Coding.Holders {
					names = append(names, fmt.Sprint("osd.", id))
				}
				return true
			}
		}
		return false
	})
	return names
}

// Holders rot and fail, first within what the code survives and then beyond.
func TestLongErasureCodedPoolLosesHolders(t *testing.T) {
	c := eagerCluster(t, 7)
	mnt, data := c.Mount(), noise(1, 4<<20)
	storeAt(t, mnt+"/big", data, 0)
	files := map[string][]byte{"big": data}
	c.Must("pool", "set", "data", "ec", "4+2")
	awaitCoding(t, c, "encoded", encodedAtLeast(4<<20))

	c.Unmount(mnt)
	c.Stop() // the stores hold no more of it in memory
	c.Start()
	for i := range 7 {
		rot(t, c, fmt.Sprint("osd.", i), data[3<<20:][:64])
	}
	c.AwaitClean()
	if found := deepScrub(t, c); found.Bad != 1 || found.Unsure != 0 {
		t.Errorf("the scrub after one shard has rotted: %+v", found)
	}
	awaitCoding(t, c, "mended", encodedAtLeast(4<<20))
	if found := deepScrub(t, c); found.Bad != 0 {
		t.Errorf("the second scrub: %+v", found)
	}

	first := shardHolders(t, c)[0]
	c.Kill(first)
	awaitCoding(t, c, "one holder is down", func(s mon.PoolCoding) bool { return s.Degraded == 1 && s.SpareOSDs == 1 })
	if codes := warningCodes(t, c); !slices.Contains(codes, "SHARDS_DEGRADED") {
		t.Errorf("warnings: %v", codes)
	}
	mnt = c.Mount()
	storeAt(t, mnt+"/big", []byte("while degraded"), 100)
	copy(data[100:], "while degraded")
	c.Unmount(mnt)
	c.Must("osd", "out", first)
	awaitCoding(t, c, "rebuilt", encodedAtLeast(4<<20-4096))
	c.AwaitClean()

	// Six OSDs are left, so nothing can be rebuilt any more. One at a time, so that replicas recover.
	for i, name := range shardHolders(t, c)[:3] {
		c.Kill(name)
		c.Must("osd", "out", name)
		c.AwaitClean()
		if i == 1 {
			wantStored(t, c, "two holders are lost", files)
		}
	}
	awaitCoding(t, c, "three holders are lost", func(s mon.PoolCoding) bool { return s.Lost == 1 })
	mnt = c.Mount()
	f, err := os.OpenFile(mnt+"/big", os.O_RDONLY|syscall.O_DIRECT, 0)
	must(t, err)
	failed := 0
	for off := 512 << 10; off < len(data); off += 1 << 20 {
		got := make([]byte, 4096)
		if _, err := f.ReadAt(got, int64(off)); errors.Is(err, syscall.EIO) {
			failed++
		} else if err != nil || !bytes.Equal(got, data[off:][:4096]) {
			t.Errorf("wrong bytes at %d: %v", off, err)
		}
	}
	must(t, f.Close())
	if failed < 1 || failed > 3 {
		t.Errorf("reads of %d of the 4 data shards fail", failed)
	}
	testkit.Await(t, "health names the file", func() bool {
		out, _ := c.Run("health") // it fails because of the warnings
		return strings.Contains(out, "SHARDS_LOST") && strings.Contains(out, "damaged: /big")
	})
	if out, err := c.Run("fsck"); err == nil || !strings.Contains(out, "DATA_LOST") || !strings.Contains(out, "(/big)") {
		t.Errorf("fsck: %v\n%s", err, out)
	}

	c.Start()
	awaitCoding(t, c, "the holders are back", encodedAtLeast(4<<20-4096))
	wantStored(t, c, "the holders are back", files)
}

// Programs that work on data give the same results while the OSDs encode whatever rests.
func TestDifferentialOnAnErasureCodedPool(t *testing.T) {
	local, c := ext4Dir(t), eagerCluster(t, 3)
	a, b := c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other")
	storeAt(t, a+"/witness", noise(1, 1<<20), 0)
	c.Must("pool", "set", "data", "ec", "2+1")
	awaitCoding(t, c, "encoding works", encodedAtLeast(1<<20))
	runDifferential(t, a, b, local, nil, "resting")
}

// poolStep changes a setting of the data pool, and says when the data has its new form.
type poolStep struct {
	setting, value string
	reached        func(mon.PoolCoding) bool
}

// useWithReleasedMounts reads and overwrites a file through released mounts after each step. One of
// the mounts is older than the steps.
func useWithReleasedMounts(t *testing.T, content []byte, steps ...poolStep) {
	for _, version := range sampledReleases() {
		t.Run(version, func(t *testing.T) {
			old := harness.BinaryOf(t, version)
			c := eagerCluster(t, 3, harness.OpenFor(version))
			data := slices.Clone(content)
			c.UseBinary(old)
			mnt := c.Mount()
			storeAt(t, mnt+"/big", data, 0)
			for _, step := range steps {
				c.UseBinary(harness.Binary(t))
				c.Must("pool", "set", "data", step.setting, step.value)
				awaitCoding(t, c, step.setting, step.reached)
				change := "changed by " + step.setting
				storeAt(t, mnt+"/big", []byte(change), 4093)
				copy(data[4093:], change)
				c.UseBinary(old)
				wantStored(t, c, "through "+version, map[string][]byte{"big": data})
			}
			c.Unmount(mnt)
			c.UseBinary(harness.Binary(t))
		})
	}
}

func TestReleasedMountsUseAnErasureCodedPool(t *testing.T) {
	useWithReleasedMounts(t, noise(1, 5<<20), poolStep{"ec", "2+1", encodedAtLeast(5 << 20)})
}
