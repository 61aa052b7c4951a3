package integration

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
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
