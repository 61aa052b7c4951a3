package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mds"
)

// userRuns runs a script as a user, in the directory dir. It must fail with want, or succeed if that is "".
func userRuns(t *testing.T, uid uint32, dir, want, script string) {
	t.Helper()
	cmd := scriptOf(uid, dir, `export LC_ALL=C; cd "$1"; `+script)
	cmd.Stderr = nil
	if out, err := cmd.CombinedOutput(); (err == nil) != (want == "") || !strings.Contains(string(out), want) {
		t.Errorf("%s: %v: %s\nwant %q", script, err, out, want)
	}
}

func TestSnapshotsGiveUsersNoRightsOfOthers(t *testing.T) {
	c := snapCluster(t, harness.Secure())
	m := c.Mount("-o", "allow_other,suid")
	sh(t, m, `install -d -o 1001 -g 1002 -m 775 project; install -d -o 1001 -m 700 private; echo 1234 >private/pin
		install -m 4755 /usr/bin/id setuid; install -m 2755 /usr/bin/id setgid; install /usr/bin/id plain
		mkdir .snap/old project/.snap/real; touch private/name; mkdir .snap/new`)
	userRuns(t, 1002, m, "", `test "$(./setuid -u)" = 0; test "$(.snap/old/plain -u)" = 1002; test -u .snap/old/setuid`)
	userRuns(t, 1002, m, "Permission denied", ".snap/old/setuid -u")
	userRuns(t, 1002, m, "Permission denied", ".snap/old/setgid -g")
	userRuns(t, 1002, c.Mount("-o", "allow_other,nosuid"), "", `test "$(.snap/old/setuid -u)" = 1002`)

	userRuns(t, 1002, m, "not permitted", "mkdir -p project/forged/real; mv -T project/forged project/.snap")

	squashed := c.Mount("--conf", createKey(c, "squashed", "--root-squash"))
	const changed = `getfattr -n "ceph.snap.changed.$(getfattr --only-values -n ceph.snap.id .snap/old)" `
	shellIn(t, squashed, "", changed+".snap/new; getfattr -n ceph.dir.rbytes project")
	shellIn(t, squashed, "Permission denied", changed+".snap/new/private")
	shellIn(t, squashed, "Permission denied", "getfattr -n ceph.dir.rbytes private")
}

func TestAReadOnlyKeyTakesSnapshotsAndChangesNothingElse(t *testing.T) {
	c := snapCluster(t, harness.Secure())
	m := c.Mount()
	sh(t, m, "mkdir -p home/d; seq 5000 >home/f; echo x >home/small")
	backup := c.Mount("--conf", createKey(c, "backup", "--ro", "--snapshots"))
	shellIn(t, backup, "", "mkdir home/.snap/s; seq 5000 | cmp home/.snap/s/f; rmdir home/.snap/s; ls home")
	for _, change := range []string{"echo x >>f", "echo y >small", "touch new", "touch f", "mkdir e", "rmdir d", "rm f", "mv f g",
		"ln f g", "ln -s f g", "chmod 600 f", "truncate -s 0 f", "setfattr -n user.a -v b f"} {
		shellIn(t, backup+"/home", "Read-only file system", change)
	}
	c.Must("mirror", backup+"/home", m+"/standby")
	sh(t, m, "diff -r home standby; seq 5000 | cmp home/f")
}

func TestAFailingScheduleIsReported(t *testing.T) {
	c := snapCluster(t)
	m := c.Mount()
	sh(t, m, "mkdir fine full; cd full/.snap; seq 1024 | xargs -P 32 -n 32 mkdir")
	began := time.Now().Truncate(time.Second)
	c.Must("snap", "schedule", m+"/fine", "--every", "24h", "--keep-last", "1")
	says(t, c, []string{"2s (seconds, not hours)"}, "snap", "schedule", m+"/full", "--every", "2", "--keep-last", "1")
	saysEventually(t, c, []string{"SCHEDULE_FAILING", "/full are not taken: a directory may have 1024 snapshots"}, "health")
	var list []mds.Schedule
	testkit.Await(t, "the snapshot of /fine", func() bool {
		list = resultOf[[]mds.Schedule](t, c, "snap", "schedules")
		return len(list) == 2 && !list[0].LastSuccess.IsZero()
	})
	if fine, full := list[0], list[1]; fine.Path != "/fine" || fine.Error != "" || full.Error == "" || !full.LastSuccess.IsZero() {
		t.Errorf("the schedules are %+v", list)
	}
	name := strings.Fields(sh(t, m, "ls fine/.snap"))[0]
	if at, err := time.Parse("scheduled-2006-01-02-15_04_05_UTC", name); err != nil || at.Before(began) || at.After(time.Now()) {
		t.Errorf("a snapshot that was taken after %v is named %s: %v", began, name, err)
	}

	sh(t, m, "rmdir full/.snap/{1,2}") // one is retained while the next is taken
	testkit.Await(t, "health without the warning", func() bool {
		out, err := c.Run("health")
		return exitCode(err) < 2 && !strings.Contains(out, "SCHEDULE_FAILING")
	})
}
