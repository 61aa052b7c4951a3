package harness

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"testing"
)

// debianPackages names the package of each program that is not named after its package.
var debianPackages = map[string]string{
	"bsdtar":          "libarchive-tools",
	"chattr":          "e2fsprogs",
	"cryptsetup":      "cryptsetup-bin",
	"dpkg-deb":        "dpkg",
	"findmnt":         "util-linux",
	"flock":           "util-linux",
	"fusermount3":     "fuse3",
	"mpicc.mpich":     "mpich libmpich-dev",
	"mpiexec.mpich":   "mpich libmpich-dev",
	"getfacl":         "acl",
	"getfattr":        "attr",
	"ip":              "iproute2",
	"losetup":         "mount",
	"lsattr":          "e2fsprogs",
	"man":             "man-db",
	"mkfs.ext4":       "e2fsprogs",
	"mkswap":          "util-linux",
	"nft":             "nftables",
	"nsenter":         "util-linux",
	"ping_pong":       "ctdb",
	"setfacl":         "acl",
	"setfattr":        "attr",
	"setpriv":         "util-linux",
	"ssh":             "openssh-client",
	"ssh-keygen":      "openssh-client",
	"sshd":            "openssh-server",
	"stdbuf":          "coreutils",
	"systemd-analyze": "systemd",
	"umount":          "mount",
	"unshare":         "util-linux",
}

// Need returns the path of a program. If it is not installed, the test ends as in Missing.
func Need(t testing.TB, program string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		Missing(t, program, "apt-get install "+cmp.Or(debianPackages[program], program))
	}
	return path
}

// Missing skips a test for lack of a prerequisite and says how to get it. With CI=true the test
// fails instead, so that CI cannot pass by testing less.
func Missing(t testing.TB, what, remedy string) {
	t.Helper()
	message := fmt.Sprintf("needs %s: %s", what, remedy)
	if os.Getenv("CI") == "true" {
		t.Fatal(message)
	}
	t.Skip(message)
}
