package integration

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/mixed"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon"
)

func mixedText(fill byte, n int64) []byte { return mixed.Text.Bytes(fill, 0, n) }

func compressedAtLeast(bytes uint64) func(mon.PoolCoding) bool {
	return func(s mon.PoolCoding) bool { return encodedAtLeast(bytes)(s) && s.Compression.Bytes >= bytes }
}

// sizesOf describes what users see of the space that a directory and its files take.
func sizesOf(t *testing.T, c *harness.Cluster, files map[string][]byte) map[string]string {
	t.Helper()
	mnt := c.Mount()
	defer c.Unmount(mnt)
	value := make([]byte, 32)
	n, err := unix.Getxattr(mnt+"/d", "ceph.dir.rbytes", value)
	must(t, err)
	sizes := map[string]string{"rbytes": string(value[:n])}
	for name := range files {
		var st unix.Stat_t
		must(t, unix.Stat(mnt+"/"+name, &st))
		f, err := os.Open(mnt + "/" + name)
		must(t, err)
		hole, err := f.Seek(0, unix.SEEK_HOLE)
		must(t, errors.Join(err, f.Close()))
		sizes[name] = fmt.Sprint(st.Size, st.Blocks, st.Mtim, hole)
	}
	return sizes
}

// A replicated pool is compressed in place, changed, cloned, repaired, encoded and expanded again.
func TestLongCompressedPoolKeepsItsFiles(t *testing.T) {
	const size = 16<<20 + 12345
	c := eagerCluster(t, 5)
	mnt, data := c.Mount(), mixedText(0, size)
	must(t, os.Mkdir(mnt+"/d", 0o755))
	c.Must("quota", "set", mnt+"/d", "--bytes", "40MiB")
	files := map[string][]byte{"d/text": data, "d/random": noise(1, 4<<20), "d/small": mixedText(1, 50_000)}
	for name, content := range files {
		storeAt(t, mnt+"/"+name, content, 0)
	}
	files["d/sparse"] = slices.Concat(data[:1<<20], make([]byte, 1<<20), data[:1<<20])
	storeAt(t, mnt+"/d/sparse", data[:1<<20], 0)
	storeAt(t, mnt+"/d/sparse", data[:1<<20], 2<<20)

	type poolEstimate struct {
		Stored  uint64
		Without int64 `json:"bytes_without_compression"`
		With    int64 `json:"bytes_with_compression"`
	}
	var estimate poolEstimate
	var before map[string]string
	testkit.Await(t, "the OSDs and the rank have counted the files", func() bool {
		estimate = resultOf[poolEstimate](t, c, "pool", "estimate", "data")
		before = sizesOf(t, c, files)
		return estimate.Stored > 22<<20+60_000 && before["rbytes"] == fmt.Sprint(size+7<<20+50_000)
	})
	t.Log(c.Must("pool", "estimate", "data"))
	c.Must("pool", "set", "data", "compress", "on")
	s := awaitCoding(t, c, "compressed", compressedAtLeast(18<<20))
	saved := int64(s.Compression.SavedBytes)
	if miss := estimate.Without - estimate.With - saved; s.Bytes != 18<<20 || s.SpareOSDs != 2 || saved < 27<<20 || max(miss, -miss) > saved/100 {
		t.Errorf("%+v saves %d bytes, and the estimate was %+v", s, saved, estimate)
	}
	for _, verb := range []string{"df", "status"} {
		if out := c.Must(verb); !strings.Contains(out, "pool data (1+2): 18 MiB compressed, ") {
			t.Errorf("%s prints\n%s", verb, out)
		}
	}
	if after := sizesOf(t, c, files); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Errorf("the sizes were %v, and are %v", before, after)
	}
	wantStored(t, c, "compressed", files)
	if err := os.Truncate(mnt+"/d/random", 22<<20); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("beyond the quota in plain bytes: %v", err)
	}

	must(t, os.Mkdir(mnt+"/d/.snap/before", 0o755))
	c.Must("snap", "clone", mnt+"/d/.snap/before", mnt+"/clone")
	files["d/.snap/before/text"], files["clone/text"] = slices.Clone(data), slices.Clone(data)
	for i, off := range []int{5, 4<<20 - 100, 9<<20 + 4095} {
		patch := mixed.Kind(i).Bytes(7, 0, int64(200+i*700_000))
		for _, name := range []string{"d/text", "clone/text"} {
			storeAt(t, mnt+"/"+name, patch, int64(off))
			copy(files[name][off:], patch)
			off += 70_001
		}
	}
	f, err := os.OpenFile(mnt+"/d/text", os.O_RDWR, 0)
	must(t, err)
	must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 12<<20+1, 1<<20))
	must(t, errors.Join(f.Truncate(15<<20+7), f.Truncate(16<<20), f.Close()))
	clear(data[12<<20+1 : 13<<20+1])
	clear(data[15<<20+7:])
	files["d/text"] = data[:16<<20]
	wantStored(t, c, "changed", files)
	awaitCoding(t, c, "compressed again", compressedAtLeast(16<<20))

	c.Unmount(mnt)
	c.Stop()
	rotted := rot(t, c, "osd.1", []byte{0x28, 0xb5, 0x2f, 0xfd}) // how frames of zstd begin
	c.Must("osd", "fsck", c.Dir+"/osd.0")
	if out, err := c.Run("osd", "fsck", c.Dir+"/osd.1"); err == nil {
		t.Errorf("osd fsck misses %d rotten frames:\n%s", rotted, out)
	}
	c.Start()
	c.AwaitClean()
	if found := deepScrub(t, c); found.Bad == 0 || found.Unsure != 0 {
		t.Errorf("the scrub after %d frames have rotted: %+v", rotted, found)
	}
	awaitCoding(t, c, "mended", compressedAtLeast(16<<20))
	for _, name := range []string{"osd.0", "osd.2"} {
		c.Kill(name)
		wantStored(t, c, name+" is down", files)
		c.Must("osd", "out", name)
		c.AwaitClean()
		awaitCoding(t, c, "rebuilt", compressedAtLeast(16<<20))
	}
	c.Start()
	c.AwaitClean()

	c.Must("pool", "set", "data", "ec", "3+2")
	awaitCoding(t, c, "encoded", func(s mon.PoolCoding) bool {
		return compressedAtLeast(16<<20)(s) && s.Bytes >= s.Compression.Bytes+4<<20
	})
	t.Log(c.Must("df"))
	wantStored(t, c, "encoded", files)
	c.Must("pool", "set", "data", "compress", "off")
	awaitCoding(t, c, "expanded", func(s mon.PoolCoding) bool { return s.Compression.Bytes == 0 && s.Bytes > 20<<20 })
	wantStored(t, c, "expanded", files)
}

// Compression makes room in a full cluster, and undoing it must not fill the cluster again.
func TestLongCompressionOfAFullCluster(t *testing.T) {
	c := harness.Up(t, harness.Args("--osd-size", "96MiB", "--balance-every", "0"))
	mnt, files := c.Mount(), map[string][]byte{}
	write := func() error {
		name, data := fmt.Sprint("f", len(files)), mixedText(byte(len(files)), 4<<20)
		f, err := os.Create(mnt + "/" + name)
		if err != nil {
			return err
		}
		_, err = f.Write(data)
		if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
			files[name] = data
		}
		return err
	}
	var err error
	for err == nil {
		err = write()
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	full := len(files)
	c.Must("pool", "set", "data", "compress", "on")
	awaitCoding(t, c, "compressed without waiting for ec_after", func(s mon.PoolCoding) bool { return s.Compression.Bytes > 0 })
	c.Must("config", "set", "ec_after", "1ms")
	testkit.Await(t, "the pool holds a third more", func() bool { return write() == nil && len(files) > full*4/3 })

	c.Must("pool", "set", "data", "compress", "off")
	awaitCoding(t, c, "expanding pauses", func(s mon.PoolCoding) bool { return s.Waits == "an OSD is nearly full" })
	wantStored(t, c, "nearly full", files)
	for i := len(files) - 1; i >= full/2; i-- {
		must(t, os.Remove(fmt.Sprint(mnt, "/f", i)))
		delete(files, fmt.Sprint("f", i))
	}
	awaitCoding(t, c, "expanded", func(s mon.PoolCoding) bool { return s.Objects == 0 })
	wantStored(t, c, "expanded", files)
}

// Programs that work on data give the same results while the OSDs compress whatever rests.
func TestDifferentialOnACompressedPool(t *testing.T) {
	local, c := ext4Dir(t), eagerCluster(t, 3)
	a, b := c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other")
	storeAt(t, a+"/witness", mixedText(0, 1<<20), 0)
	c.Must("pool", "set", "data", "compress", "on")
	awaitCoding(t, c, "compression works", compressedAtLeast(1<<20))
	runDifferential(t, a, b, local, nil, "resting")
}

func TestReleasedMountsUseACompressedPool(t *testing.T) {
	compressed := compressedAtLeast(5<<20 - 8192)
	encoded := func(s mon.PoolCoding) bool { return compressed(s) && s.SpareOSDs == 1 }
	useWithReleasedMounts(t, mixedText(0, 5<<20), poolStep{"compress", "on", compressed}, poolStep{"ec", "2+1", encoded})
}
