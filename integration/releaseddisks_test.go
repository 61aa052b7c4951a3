package integration

import (
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mon"
)

// encryptedDisk holds the directory of a cluster that is encrypted at rest, as is possible since 0.4.0.
type encryptedDisk struct {
	t           *testing.T
	device, dir string
}

func newEncryptedDisk(t *testing.T) *encryptedDisk {
	device, _ := attachDisk(t, diskImage(t, 8192))
	mustExec(t, "mkfs.ext4", "-q", "-O", "encrypt", "-E", "lazy_itable_init,lazy_journal_init", device)
	d := &encryptedDisk{t: t, device: device, dir: leash.Dir(t, "capstan-disk")}
	d.mount()
	t.Cleanup(func() { must(t, syscall.Unmount(d.dir, syscall.MNT_DETACH)) })
	return d
}

func (d *encryptedDisk) mount() {
	must(d.t, syscall.Mount(d.device, d.dir, "ext4", 0, "noinit_itable"))
}

func (d *encryptedDisk) options() []harness.Option {
	return []harness.Option{harness.InDir(d.dir + "/c"),
		harness.Args("--osd-size", "1GiB", "--secret-from", "command:echo "+secret.New())}
}

// reboot makes the kernel forget the keys of a stopped cluster, so that its daemons must unseal them.
func (d *encryptedDisk) reboot(c *harness.Cluster) {
	t := d.t
	testkit.Await(t, "the disk is unmounted", func() bool { return syscall.Unmount(d.dir, 0) == nil })
	d.mount()
	_, err := os.Stat(c.Conf())
	failsWith(t, "a look into the locked directory", err, syscall.ENOENT)
}

// storedCompression is a file in each of the compressedPools, which exist since 0.4.0.
type storedCompression struct {
	t *testing.T
	c *harness.Cluster
}

// compressedPools has the redundancy of each pool. A directory of the same name uses the pool.
var compressedPools = map[string]string{"zreplicas": "size=2", "zshards": "ec=2+1"}

const storedTextBytes = 2 << 20

func (s *storedCompression) write(mnt string) {
	for pool, redundancy := range compressedPools {
		s.c.Must("pool", "create", pool, "pg_num=2", "compress=on", redundancy)
		s.c.Must("fs", "add-data-pool", pool)
		must(s.t, setLayout(mkdir(s.t, mnt+"/"+pool), dirLayout, "pool="+pool))
		storeAt(s.t, mnt+"/"+pool+"/f", mixedText(0, storedTextBytes), 0)
	}
	s.awaitCompressed(storedTextBytes)
}

// checkAndRemove overwrites a part of a frame and extends the file, which this build compresses again.
func (s *storedCompression) checkAndRemove(mnt string) {
	const offset = storedTextBytes - 1000
	t := s.t
	s.awaitCompressed(storedTextBytes)
	old, added := mixedText(0, storedTextBytes), mixedText(1, 2*storedTextBytes-offset)
	files := map[string][]byte{}
	for pool := range compressedPools {
		wantContents(t, mnt+"/"+pool+"/f", old)
		storeAt(t, mnt+"/"+pool+"/f", added, offset)
		files[pool+"/f"] = slices.Concat(old[:offset], added)
	}
	s.awaitCompressed(2 * storedTextBytes)
	wantStored(t, s.c, "compressed by both versions", files)
	for pool := range compressedPools {
		must(t, os.RemoveAll(mnt+"/"+pool))
	}
}

func (s *storedCompression) awaitCompressed(bytes uint64) {
	s.t.Helper()
	for pool := range compressedPools {
		testkit.Await(s.t, pool+" is compressed", func() bool {
			return slices.ContainsFunc(resultOf[[]mon.PoolUsage](s.t, s.c, "df"), func(p mon.PoolUsage) bool {
				return p.Name == pool && p.Coding != nil && compressedAtLeast(bytes)(*p.Coding)
			})
		})
	}
}
