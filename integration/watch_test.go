package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

func TestWatchPrintsTheChangesOfAllHosts(t *testing.T) {
	c := harness.Up(t, oneOSD, harness.Secure(), harness.Args("--ranks", "2", "--standbys", "0"))
	a := c.Mount()
	sh(t, a, `mkdir -p home/{d/far,leaves} other; mkdir -m 711 home/closed; install "$1" home/capstan`, harness.Binary(t))
	b := c.Mount("-o", "allow_other", "--conf", createKey(c, "tenant", "--path", "/home"))
	must(t, errors.Join(setPin(a+"/other", "1"), setPin(a+"/home/d/far", "1")))
	userRuns(t, 1001, b, "permission denied", "./capstan watch closed")
	userRuns(t, 1001, b, "not on a Capstan mount", "./capstan watch /")
	userRuns(t, 1001, b, "snapshots cannot be watched", "./capstan watch .snap")
	watch := func(args string) *heard {
		return hearProgram(t, scriptOf(1001, b, `cd "$1"; exec ./capstan watch `+args))
	}
	h, leaves, asJSON := watch("d"), watch("leaves"), watch("d --json")
	h.await("watching    d")
	leaves.await("watching    leaves")
	asJSON.await(`"directory":true}`)

	sh(t, a+"/home/d", `mkdir $'new\nline\xff'`)
	h.await(`created     d/new\nline\xff`)
	if line := asJSON.await(`"directory":true}`); !strings.Contains(line, `"path_base64":"ZC9uZXcKbGluZf8="`) {
		t.Errorf("the exact name is missing from %s", line)
	}
	for _, step := range [][]string{
		{"echo 1 >" + b + "/d/own", "created     d/own", "written     d/own", "closed      d/own"},
		{"echo 1 >other/f; mv other/f home/d", "moved-to    d/f"},
		{"echo 2 >>home/d/f", "written     d/f"}, // the other rank has kept its inode
		{"mv home/d/f other", "moved-from  d/f"},
		{"chmod 700 home/d/far", "attributes  d/far"},
		{"setfattr -n ceph.dir.pin -v 1 home/d", "gap         d"},
		{"rm home/d/own", "removed     d/own"},
	} {
		sh(t, a, step[0])
		h.await(step[1:]...)
	}
	c.Restart("mds.a")
	c.Restart("mds.b")
	h.await("gap         d")
	c.Must("mount", "--takeover", b)
	h.await("gap         d")

	sh(t, a, "mv home/leaves .; touch leaves/secret; rm -r home/d")
	h.await("removed     d", "it has been removed")
	if text := leaves.await("permission denied"); strings.Contains(text, "secret") {
		t.Errorf("a key has seen a name outside its path:\n%s", text)
	}
}

func TestWatchFollowsADirectoryOnSeveralRanks(t *testing.T) {
	c := harness.Up(t, oneOSD, harness.Args("--ranks", "2", "--standbys", "0", "--mds-dir-split", "100"))
	a, b := c.Mount(), c.Mount()
	sh(t, a, "mkdir d; touch d/{1..300}")
	h := hearProgram(t, exec.Command(harness.Binary(t), "watch", b+"/d"))
	h.await("watching    " + b + "/d")
	must(t, syscall.Setxattr(a+"/d", "ceph.dir.pin.shared", []byte("1"), 0))
	h.await("gap         " + b + "/d")
	for i, reported := 1, 0; reported < 40; i++ { // until the fragments rest, a gap may stand for a removal
		must(t, os.Remove(fmt.Sprint(a, "/d/", i)))
		reported++
		if !strings.Contains(h.await(""), "removed") {
			reported = 0
		}
	}
}

func TestSnapshotsChangeTheTimesOfSnapOnOtherHosts(t *testing.T) {
	c := snapCluster(t, oneOSD)
	a, b := c.Mount(), c.Mount()
	sh(t, a, `mkdir .snap/first
		for change in mkdir rmdir; do
			for i in {1..30}; do before=$(stat -c %y "$1/.snap"); sleep .02; done
			$change .snap/second
			test "$(stat -c %y "$1/.snap")" != "$before"
		done`, b)
}

func TestCSIGivesInotifyToAReadOnlyVolume(t *testing.T) {
	c := harness.Up(t, oneOSD, harness.Secure())
	d, m := startCSI(t, c, "node1"), c.Mount()
	sh(t, m, "mkdir -m 755 set")
	c.Must("volume", "adopt", "set", "/set", "--ro")
	d.use.GetMount().MountFlags = []string{"inotify"}
	must(t, errors.Join(d.attach("set"), d.stage("set"), d.publish("set", "pod", false)))
	h := inotifyOn(t, d.path("pod"))
	h.settle(m + "/set")
	sh(t, m, "echo 1 >set/f")
	h.await("create f", "close f")
	expectErrno(t, "access for writing", syscall.Access(d.path("pod/f"), 2), syscall.EROFS)
	must(t, errors.Join(d.unpublish("set", "pod"), d.unstage("set")))
}
