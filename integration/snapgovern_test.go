package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/integration/leash"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// overwrite keeps the size of f, so it needs no room in any quota.
const overwrite = "dd if=/dev/urandom of=f bs=1M count=3 conv=notrunc,fsync status=none"

// programForUsers returns a copy of capstan, since the checkout may lie in a private directory.
func programForUsers(t *testing.T) string {
	t.Helper()
	dir := leash.Dir(t, "program")
	sh(t, dir, `chmod 755 .; install "$1" capstan`, harness.Binary(t))
	return dir + "/capstan"
}

func usedByUser(t *testing.T, c *harness.Cluster, dir string, uid uint64) uint64 {
	t.Helper()
	for _, row := range resultOf[printed.QuotaReport](t, c, "quota", "report", dir).Users {
		if row.ID == uid {
			return row.Bytes.Used
		}
	}
	return 0
}

func TestWhatUsersSnapshotsKeepCountsAgainstTheirQuotas(t *testing.T) {
	c := snapCluster(t, harness.Args("--ranks", "2", "--standbys", "1", "--mds-balance=false"))
	m := c.Mount("-o", "allow_other")
	sh(t, m, "mkdir home; for u in 1001 1002 1003; do install -d -o $u -g $u home/$u; done; install -d -o 1004 project project/d")
	must(t, setPin(m+"/home/1001", "1"))
	must(t, setPin(m+"/project/d", "1"))
	c.Must("quota", "set", m+"/home", "--default-user", "--bytes", "8MiB")
	c.Must("quota", "set", m+"/project", "--bytes", "8MiB")
	const mib, refused = 1 << 20, "Disk quota exceeded"

	// The third snapshot would have 3 MiB live and 6 MiB kept.
	const loop = "set -e; for i in 1 2 3 4; do " + overwrite + "; mkdir .snap/$i; done"
	for uid, dir := range map[uint32]string{1001: "/home/1001", 1004: "/project/d"} {
		userRuns(t, uid, m+dir, ".snap/3': "+refused, loop)
		userRuns(t, uid, m+dir, refused, "dd if=/dev/zero of=g bs=1M count=1 conv=fsync")
	}
	userRuns(t, 1002, m+"/home/1002", "", overwrite+"; mkdir .snap/mine; rm f")
	testkit.Await(t, "the charge for a deleted file", func() bool { return usedByUser(t, c, m+"/home", 1002) == 3*mib })
	for i := range 4 {
		userRuns(t, 1003, m+"/home/1003", "", overwrite)
		takeSnapshot(t, m+"/home/1003", fmt.Sprint("by-root-", i))
	}

	for _, p := range c.Procs() {
		if p.Role == "mds" {
			c.Restart(p.Name)
		}
	}
	for uid, want := range map[uint64]uint64{1001: 9 * mib, 1002: 3 * mib, 1003: 3 * mib} {
		if got := usedByUser(t, c, m+"/home", uid); got != want {
			t.Errorf("user %d is charged %d bytes, want %d", uid, got, want)
		}
	}
	c.Must("fsck")
	userRuns(t, 1001, m+"/home/1001", refused, "mkdir .snap/3")
	userRuns(t, 1001, m+"/home/1001", "", "rmdir .snap/1 .snap/2")
	testkit.Await(t, "the end of the charge", func() bool { return usedByUser(t, c, m+"/home", 1001) == 3*mib })
	userRuns(t, 1001, m+"/home/1001", "", "mkdir .snap/3")

	userRuns(t, 1004, m+"/project/d", "", programForUsers(t)+" snap schedule . --every 1s --keep-last 100")
	saysEventually(t, c, []string{"SCHEDULE_FAILING", "/project/d", "the quota of a directory is exceeded"}, "health")
	c.Must("fsck")
}

// No rank knows all the snapshots of a file with so many links, so the newest one keeps its old data.
func TestSnapshotIsChargedOnlyForItsOwnLinkedFiles(t *testing.T) {
	c := snapCluster(t)
	m := c.Mount("-o", "allow_other")
	sh(t, m, "mkdir home other; install -d -o 1001 -g 1001 home/1001")
	c.Must("quota", "set", m+"/home", "--default-user", "--bytes", "8MiB")
	const linked = overwrite + "; for i in $(seq 9); do ln f $i; done"
	sh(t, m+"/other", linked)
	userRuns(t, 1001, m+"/home/1001", "", linked+"; mkdir .snap/1")

	sh(t, m+"/other", overwrite)
	userRuns(t, 1001, m+"/home/1001", "", overwrite+"; mkdir .snap/2")
	userRuns(t, 1001, m+"/home/1001", "Disk quota exceeded", overwrite+"; mkdir .snap/3")
}

func TestRootGovernsSnapshots(t *testing.T) {
	c := snapCluster(t, harness.Secure(), harness.Args("--standbys", "1"))
	m := c.Mount("-o", "allow_other")
	home, capstan := m+"/home/u", programForUsers(t)+" "
	sh(t, m, "mkdir -p home/u/deep/er outside; seq 9999 >outside/f; ln -s ../../outside home/u/link; chown -hR 1001 home/u")
	takeSnapshot(t, m+"/outside", "stays")
	userRuns(t, 1001, home, "", "cd deep/er; "+overwrite+"; mkdir .snap/mine; "+overwrite)
	c.Must("snap", "protect", takeSnapshot(t, home, "audit"))
	c.Must("snap", "schedule", home, "--every", "24h", "--keep-last", "1", "--protected")
	saysEventually(t, c, []string{"scheduled-", "(protected)"}, "snap", "ls", home)
	c.Must("snap", "clone", home+"/deep/er/.snap/mine", m+"/clone")
	for _, p := range c.Procs() {
		if p.Role == "mds" {
			c.Restart(p.Name)
		}
	}

	for _, attempt := range []string{"rmdir .snap/audit", "rmdir .snap/scheduled-*", capstan + "snap protect --off .snap/audit",
		capstan + "snap schedule . --remove", capstan + "snap schedule . --every 1s --keep-last 1",
		capstan + "snap schedule deep --every 1h --keep-last 1 --protected", capstan + "snap protect deep/er/.snap/mine"} {
		userRuns(t, 1001, home, "not permitted", attempt)
	}
	tenant := c.Mount("--conf", createKey(c, "tenant", "--path", "/home", "--snapshots"))
	shellIn(t, tenant, "not permitted", "rmdir u/.snap/audit")
	takeSnapshot(t, tenant, "by-tenant")
	says(t, c, []string{"3 MiB", "1001", "/home/u/deep/er/.snap/mine, held by /clone"}, "snap", "ls")
	says(t, c, []string{"root with key tenant"}, "snap", "ls", m+"/home")
	var measured []string
	for _, s := range resultOf[[]printed.Snapshot](t, c, "snap", "du", home) {
		measured = append(measured, fmt.Sprint(strings.TrimPrefix(s.Path, home), " ", s.KeptBytes>>20))
	}
	if len(measured) != 3 || !slices.Contains(measured, "/deep/er/.snap/mine 3") {
		t.Errorf("snap du lists %q", measured)
	}

	c.Must("config", "set", "snapshot_takers", "root")
	testkit.Await(t, "the setting", func() bool { return scriptOf(1001, home, `mkdir "$1/deep/.snap/$RANDOM$RANDOM"`).Run() != nil })
	userRuns(t, 1001, home, "not permitted", capstan+"snap schedule deep --every 1h --keep-last 1")
	c.Must("snap", "protect", "--off", home+"/.snap/audit")
	userRuns(t, 1001, home, "", "rmdir .snap/audit; for s in $(ls deep/.snap); do rmdir deep/.snap/$s; done")

	refuses(t, c, []string{"2 snapshots", "--yes"}, "snap", "rmtree", home)
	refuses(t, c, []string{"symbolic link"}, "snap", "rmtree", home+"/link", "--yes")
	says(t, c, []string{"removed 2 files, 3 directories, 2 snapshots and 1 schedules"}, "snap", "rmtree", home, "--yes")
	sh(t, m, "test ! -e home/u; cmp outside/f outside/.snap/stays/f; test -s clone/f")
	c.Must("fsck")
}

func TestExpendableSnapshotsGoWhenSpaceIsShort(t *testing.T) {
	c := snapCluster(t, harness.Args("--osds", "1", "--osd-size", "128MiB"))
	m := c.Mount()
	sh(t, m, "mkdir scratch home; seq 9999 >home/f; dd if=/dev/urandom of=scratch/old bs=1M count=50 status=none")
	takeSnapshot(t, m+"/home", "stays")
	says(t, c, []string{"expendable"}, "snap", "schedule", m+"/scratch", "--every", "24h", "--keep-last", "9", "--expendable")
	saysEventually(t, c, []string{"scheduled-", "(expendable)"}, "snap", "ls", m+"/scratch")
	sh(t, m, "rm scratch/old")
	const write = "dd if=/dev/urandom of=scratch/new bs=1M count=80 conv=fsync status=none"
	testkit.Await(t, "room for a file that does not fit beside the snapshot", func() bool {
		return scriptOf(0, m, `cd "$1"; `+write+" 2>&1 || { sleep 8; exit 1; }").Run() == nil
	})
	saysEventually(t, c, []string{"deleted the expendable snapshot scheduled-", "of /scratch, because space is short"}, "events")
	sh(t, m, "cmp home/f home/.snap/stays/f")
}
