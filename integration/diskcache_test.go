package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

func cacheBytes(t *testing.T, c *harness.Cluster, mnt, outcome string) int {
	t.Helper()
	return mountCounter(t, c, mnt, "mount_disk_cache_bytes_total", outcome)
}

func TestDiskCacheSurvivesARemountAndNeverMisleads(t *testing.T) {
	c, local := harness.Up(t), t.TempDir()
	cache := filepath.Join(c.CacheDir(), "a, b")
	a := c.Mount()
	sh(t, local, `head -c 9000001 /dev/urandom >large; yes readable | head -c 110000 >small || true
		truncate -s 10M sparse; dd if=small of=sparse bs=1M seek=5 conv=notrunc; cp * "$1"; sync "$1"/*`, a)
	// epoch returns the operations that a new mount sends to OSDs.
	epoch := func() int {
		mnt := c.Mount("-o", `cache_dir="`+cache+`",cache_size=1GiB`)
		defer c.Unmount(mnt)
		sh(t, local, `cat "$1"/small | cmp small; cat "$1"/large | cmp large`, mnt)
		ops := mountCounter(t, c, mnt, "objecter_ops_total")
		sh(t, local, `cmp sparse "$1"/sparse`, mnt)
		return ops
	}
	for _, change := range []string{
		`true`,
		// Neither size nor mtime gives this one away.
		`for f in large "$1"/large; do touch -r $f times; echo new | dd of=$f bs=1 seek=5000000 conv=notrunc; touch -r times $f; done`,
		`for f in small "$1"/small; do truncate -s 50000 $f; done`,
		`for f in "$2"/*/*/*; do echo rot | dd of="$f" bs=1 seek=100 conv=notrunc; done`,
		`truncate -s 32796 "$2"/*/*/*; echo >"$2"/capstan-$(id -u)/usage`,
		`rm -r "$2"`,
	} {
		sh(t, local, change, a, cache)
		if epoch() == 0 {
			t.Errorf("%s: nothing was read from the OSDs", change)
		}
		testkit.Await(t, change+": an epoch without the OSDs", func() bool { return epoch() == 0 })
	}
	if out := sh(t, cache, `find . -mindepth 1 -perm /077; grep -rl readable . || true`); out != "" {
		t.Errorf("others could read:\n%s", out)
	}
	sh(t, local, `rm -r "$1"; touch "$1"`, cache)
	if epoch() == 0 {
		t.Error("a cache without a directory has served reads")
	}
}

func TestDiskCacheWithoutRoomCostsOnlySpeed(t *testing.T) {
	c, local := harness.Up(t), t.TempDir()
	cache := c.CacheDir()
	if err := unix.Mount("tmpfs", cache, "tmpfs", 0, "size=32m"); err != nil {
		harness.Missing(t, "a tmpfs: "+err.Error(), "run as root")
	}
	t.Cleanup(func() { must(t, unix.Unmount(cache, unix.MNT_DETACH)) })
	sh(t, local, `for f in 0 1 2; do head -c 3000000 /dev/urandom >$f; done; cp * "$1"; sync "$1"/*`, c.Mount())
	// The disk is full before the cache exists, then has room, and then fills up beside its entries.
	for i, full := range []bool{true, false, true} {
		if !full {
			must(t, os.Remove(cache+"/other"))
		} else if err := os.WriteFile(cache+"/other", make([]byte, 33<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("filling the disk: %v", err)
		}
		mnt := c.Mount("-o", "cache_dir="+cache)
		testkit.Await(t, fmt.Sprint("step ", i, ": a failure is counted, or data is stored"), func() bool {
			sh(t, local, `for f in $(seq 0 $2); do dd if="$1"/$f iflag=nocache count=0; cmp $f "$1"/$f; done`, mnt, fmt.Sprint(i))
			return full && mountCounter(t, c, mnt, "mount_disk_cache_errors_total") > 0 || !full && cacheBytes(t, c, mnt, "stored") > 0
		})
		c.Unmount(mnt)
	}
}

func TestDiskCacheBelongsToOneKey(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	dir := c.CacheDir()
	c.Must("volume", "create", "v", "--size", "1GiB")
	key, data := filepath.Join(dir, "v.conf"), bytes.Repeat([]byte("secret"), 20_000)
	c.Must("volume", "key", "v", "--out", key)
	own := c.Mount("--conf", key, "-o", "cache_dir="+dir)
	must(t, writeSynced(own+"/f", data))
	testkit.Await(t, "the writer caches its own file", func() bool {
		sh(t, own, "dd if=f iflag=nocache count=0")
		_, err := c.Run("warmup", own)
		return err == nil && cacheBytes(t, c, own, "stored") >= len(data)
	})
	c.Must("mount", "--takeover", own)
	sh(t, own, "dd if=f iflag=nocache count=0")
	wantContents(t, own+"/f", data)
	if cacheBytes(t, c, own, "hit") == 0 {
		t.Error("a successor does not use the cache")
	}
	other := c.Mount("-o", "cache_dir="+dir)
	wantContents(t, strings.TrimSpace(sh(t, other, `find "$PWD" -name f`)), data)
	if cacheBytes(t, c, other, "stored") < len(data) {
		t.Error("another key has used the entries")
	}
}

func TestCacheOptionsAreChecked(t *testing.T) {
	c := harness.Up(t)
	mnt := c.Point()
	for options, want := range map[string]string{
		"cache_dir=cache":               "absolute path",
		"cache_dir":                     "absolute path",
		"cache_size=1G":                 "needs cache_dir",
		"cache_dir=/none,cache_size=10": "at least 32MiB",
		"cache_dir=" + mnt + "/cache":   "lies in the mount",
	} {
		if out, err := c.Run("mount", "-o", options, mnt); err == nil || !strings.Contains(out+err.Error(), want) {
			t.Errorf("%s: %q, %v; want %q", options, out, err, want)
		}
	}
}

func TestLongSecondEpochWaitsForNoServer(t *testing.T) {
	const files, maxCaps = 4000, 1000
	c := harness.Up(t, harness.Secure(), harness.Args("--ranks", "1"))
	cache := c.CacheDir()
	c.Must("config", "set", "mds_max_caps_per_client", fmt.Sprint(maxCaps))
	c.Must("volume", "create", "v", "--size", "1GiB")
	key := filepath.Join(t.TempDir(), "v.conf")
	c.Must("volume", "key", "v", "--out", key)
	path := func(mnt string, i int) string { return filepath.Join(mnt, []string{".", "sub"}[i%2], fmt.Sprint(i)) }
	writer := c.Mount("--conf", key)
	mkdir(t, writer+"/sub")
	for i := range files {
		must(t, os.WriteFile(path(writer, i), treeFile(i), 0o644))
	}
	c.Unmount(writer)

	rng := seeds.Rand(t)
	// epoch reports whether it has met the limits.
	epoch := func(mnt string, leastWoken int) bool {
		count := func() [3]int {
			return [3]int{rankWaits(t, c, mnt), mountCounter(t, c, mnt, "objecter_ops_total"), mountCounter(t, c, mnt, "mount_woken_caps_total")}
		}
		before := count()
		for _, i := range rng.Perm(files) {
			wantContents(t, path(mnt, i), treeFile(i))
		}
		after := count()
		waits, reads, woken := after[0]-before[0], after[1]-before[1], after[2]-before[2]
		t.Logf("%.3f waits a file, %d reads from OSDs, %d dormant caps", float64(waits)/files, reads, woken)
		return waits <= files/20 && reads == 0 && woken >= leastWoken
	}
	mnt := c.Mount("--conf", key, "-o", "cache_dir="+cache)
	testkit.Await(t, "a complete warmup", func() bool {
		out, err := c.Run("warmup", mnt)
		t.Log(out, err)
		return err == nil
	})
	testkit.Await(t, "an epoch with dormant caps", func() bool { return epoch(mnt, files/4) })
	testkit.Await(t, "an epoch on a new mount", func() bool {
		c.Unmount(mnt)
		mnt = c.Mount("--conf", key, "-o", "cache_dir="+cache)
		return epoch(mnt, 0)
	})
	writer = c.Mount("--conf", key)
	for i := range 20 {
		must(t, os.WriteFile(path(writer, i), treeFile(-i), 0o644))
		wantContents(t, path(mnt, i), treeFile(-i))
	}
}

// A migration moves files of which the rank has no record that a client may use them.
func TestLongDormantCapsEndBeforeAMigration(t *testing.T) {
	const files = 1500
	c := harness.Up(t, harness.Args("--ranks", "2"))
	c.Must("config", "set", "mds_max_caps_per_client", "1000")
	a, b := c.Mount(), c.Mount("-o", "cache_dir="+c.CacheDir())
	path := func(mnt string, i int) string { return fmt.Sprint(mnt, "/top/d/", i) }
	sh(t, a, "mkdir -p top/d")
	for round, move := range []string{"true", "setfattr -n ceph.dir.pin -v 1 top", "setfattr -n ceph.dir.pin.shared -v 1 top/d"} {
		sh(t, a, move)
		for i := range files {
			if round == 0 || i%25 == 0 {
				must(t, os.WriteFile(path(a, i), fmt.Append(nil, round), 0o644))
			}
		}
		before := mountCounter(t, c, b, "mount_woken_caps_total")
		testkit.Await(t, "dormant caps after "+move, func() bool {
			for i := range files {
				if i%25 == 0 {
					wantContents(t, path(b, i), fmt.Append(nil, round))
				} else {
					wantContents(t, path(b, i), []byte("0"))
				}
			}
			return round == 2 || mountCounter(t, c, b, "mount_woken_caps_total") > before
		})
	}
}
