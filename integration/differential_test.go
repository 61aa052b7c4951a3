package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/integration/posix"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// Random programs give the same results on two mounts as on ext4.
//
//	CAPSTAN_SEED           the first seed (1)
//	CAPSTAN_DIFFER_SCALE   multiplies the number of programs (1)
//	CAPSTAN_DIFFER_PART    runs only one in so many of them, rounded up, for an emulator (1)
//	CAPSTAN_DIFFER_STRIDE  from one seed to the next (1); 0 runs the first every time, for a race
//	CAPSTAN_DIFFER_SHRINK  seconds to spend on shortening a failing program (10)
func TestDifferential(t *testing.T) {
	local := ext4Dir(t)
	c := harness.Up(t)
	runDifferential(t, c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other"), local, mdsPIDs(c))
}

func TestDifferentialInPods(t *testing.T) {
	local := ext4Dir(t)
	c := harness.Up(t)
	key := filepath.Join(c.Dir, "volume.conf")
	c.Must("volume", "create", "v", "--size", "1TiB", "--mode", "0755") // sparse files count in full
	c.Must("volume", "key", "v", "--out", key)
	runDifferential(t, c.Mount("--conf", key, "-o", podOptions), c.Mount("--conf", key, "-o", podOptions), local, mdsPIDs(c))
}

// squashedMounts returns two mounts whose key squashes root, and one whose key does not.
func squashedMounts(t *testing.T, c *harness.Cluster) (a, b, admin string) {
	t.Helper()
	admin, key := c.Mount(), createKey(c, "squashed", "--root-squash")
	must(t, os.Chmod(admin, 0o777))
	return c.Mount("--conf", key, "-o", "allow_other"), c.Mount("--conf", key, "-o", "allow_other"), admin
}

func TestDifferentialWithRootSquashed(t *testing.T) {
	local := ext4Dir(t)
	c := harness.Up(t)
	a, b, admin := squashedMounts(t, c)
	runPrograms(t, func() (*differ.Runner, error) { return differ.StartSquashed(a, b, admin, local, mdsPIDs(c)) })
}

func TestDifferentialInUserNamespaces(t *testing.T) {
	local := ext4Dir(t)
	c := harness.Up(t)
	a, b, admin := squashedMounts(t, c)
	must(t, os.Chmod(mkdir(t, admin+"/shared"), 0o777))
	runPrograms(t, func() (*differ.Runner, error) {
		return differ.StartRootless(a+"/shared", b+"/shared", admin+"/shared", local, mdsPIDs(c), rootlessIDs)
	}, "names", "permissions")
}

// The upper layer of one overlay lies on a mount, and that of the other on ext4. The names and permissions differ
// (docs/reference/corner-cases.md, "Overlays").
func TestDifferentialUnderAnOverlay(t *testing.T) {
	local, mnt := ext4Dir(t), harness.Up(t, harness.Args("--osds", "1")).Mount("-o", "allow_other")
	for _, dir := range []string{local, mnt} {
		sh(t, dir, mountOverlay+" merged")
		t.Cleanup(func() { must(t, unix.Unmount(dir+"/merged", unix.MNT_DETACH)) })
	}
	runDifferential(t, mnt+"/merged", mnt+"/merged", local+"/merged", nil, "data", "mmap", "locks")
}

func mdsPIDs(c *harness.Cluster) (pids []int) {
	for _, p := range c.Procs() {
		if p.Role == "mds" && p.PID > 0 {
			pids = append(pids, p.PID)
		}
	}
	return pids
}

// The programs demand nothing that Linux itself does not keep to.
func TestDifferentialAcceptsExt4(t *testing.T) {
	subject := ext4Dir(t)
	runDifferential(t, subject, subject, ext4Dir(t), nil)
}

func ext4Dir(t *testing.T) string {
	t.Helper()
	harness.NeedMount(t)
	dir := mkdir(t, leash.Dir(t, "capstan-local"))
	var st unix.Statfs_t
	must(t, unix.Statfs(dir, &st))
	if st.Type != unix.EXT4_SUPER_MAGIC || st.Flags&unix.ST_RELATIME == 0 {
		harness.Missing(t, "ext4 with relatime at /var/tmp", "mount one there, or use make kernel-test")
	}
	return dir
}

func differSetting(t *testing.T, name string, fallback uint64) uint64 {
	t.Helper()
	text := os.Getenv("CAPSTAN_DIFFER_" + name)
	if text == "" {
		return fallback
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("CAPSTAN_DIFFER_%s: %v", name, err)
	}
	return n
}

func runDifferential(t *testing.T, a, b, local string, servers []int, only ...string) {
	runPrograms(t, func() (*differ.Runner, error) { return differ.Start(a, b, local, servers) }, only...)
}

func runPrograms(t *testing.T, start func() (*differ.Runner, error), only ...string) {
	const maxReports = 3 // for each profile
	from, scale := seeds.First(t), max(1, differSetting(t, "SCALE", 1))
	part := max(1, differSetting(t, "PART", 1))
	for _, profile := range differ.Profiles {
		if (len(only) > 0 || profile.OnRequest) && !slices.Contains(only, profile.Name) {
			continue
		}
		t.Run(profile.Name, func(t *testing.T) {
			r, err := start()
			must(t, err)
			defer func() { must(t, r.Close()) }()
			r.Shrink = time.Duration(differSetting(t, "SHRINK", 10)) * time.Second
			r.NoZeroRange = posix.KernelBefore(t, posix.LinuxZeroRange)
			reports := 0
			for i := range (uint64(profile.Programs)*scale + part - 1) / part {
				leash.Hold(t, 0, nil)
				seed := from + i*differSetting(t, "STRIDE", 1)
				if err := r.Run(profile, seed); err != nil {
					t.Errorf("seed %d: %v\nrepeat with: %s", seed, err, differCommand(t, seed))
					if reports++; reports == maxReports || !errors.Is(err, differ.ErrDiffers) {
						return
					}
				}
			}
		})
	}
}

func differCommand(t *testing.T, seed uint64) string {
	line := fmt.Sprintf("%s=%d CAPSTAN_DIFFER_STRIDE=0", seeds.Env, seed)
	for _, name := range []string{"CAPSTAN_BIN", "CAPSTAN_TEST_RANKS", "CAPSTAN_TEST_MODE", "CAPSTAN_FUSE_PROTOCOL"} {
		if value := os.Getenv(name); value != "" {
			line += fmt.Sprintf(" %s=%s", name, value)
		}
	}
	test, profile, _ := strings.Cut(t.Name(), "/")
	return fmt.Sprintf("%s go test -count=1 -run '^%s$/^%s$' ./integration", line, test, profile)
}
