package integration

import (
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

func TestCachedRootACLFollowsOtherMounts(t *testing.T) {
	if os.Geteuid() != 0 {
		harness.Missing(t, "root", "run the test as root")
	}
	setfacl := harness.Need(t, "setfacl")
	c := harness.Up(t)
	inner, other := c.Mount("-o", "allow_other,cache_root_acl"), c.Mount()
	root, err := os.Open(inner)
	must(t, err)
	defer func() { must(t, root.Close()) }()
	visible := func(want bool, when string) {
		t.Helper()
		cmd := exec.Command("test", "-e", "/proc/self/fd/0/f")
		cmd.Stdin, cmd.SysProcAttr = root, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 1000, Gid: 1000}}
		if err := cmd.Run(); (err == nil) != want {
			t.Fatalf("%s, test -e ends with %v", when, err)
		}
	}
	for range 2 {
		visible(false, "without the file")
		must(t, os.WriteFile(other+"/f", nil, 0o644))
		visible(true, "with the file")
		must(t, exec.Command(setfacl, "-m", "u:1000:-", other).Run())
		visible(false, "with an ACL that denies")
		must(t, exec.Command(setfacl, "-b", other).Run())
		visible(true, "without the ACL")
		must(t, os.Remove(other+"/f"))
		c.Must("mount", "--takeover", inner)
	}
}

// libmount matches a mount with its line in fstab by its root too. Otherwise `mount -a` fails, and systemd
// takes the mount for a local one.
func TestMountTableShowsTheRootOfADefaultMount(t *testing.T) {
	harness.Need(t, "findmnt")
	mnt := harness.Up(t, oneOSD).Mount("-o", "allow_other")
	sh(t, "/", `[ "$(findmnt -no FSROOT "$1")" = / ]`, mnt)
}

func TestCachedRootACLSavesRequests(t *testing.T) {
	if os.Geteuid() != 0 {
		harness.Missing(t, "root", "run the test as root")
	}
	const stats = 200
	c := harness.Up(t, oneOSD)
	requests := func(options string) int {
		mnt := c.Mount("-o", options)
		sh(t, mnt, `touch f; `+asUser+`sh -ec 'for i in $(seq $0); do test -e f; done' $1`, strconv.Itoa(stats))
		return mountCounter(t, c, mnt, "mount_requests_total", `"GETXATTR"`)
	}
	if n := requests("allow_other,cache_root_acl"); n > stats/4 {
		t.Errorf("%d path walks took %d requests for xattrs", stats, n)
	}
	t.Logf("with no_cache_root_acl they take %d", requests("allow_other,no_cache_root_acl"))
}
