package integration

import (
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

func TestLostCopyProtectsItsOriginalAcrossTakeovers(t *testing.T) {
	harness.Need(t, "setsid")
	harness.Need(t, "getfattr")
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart", "--dirty-expire", "1m")}
	shell := startInterpreter(t, s.mnt, "setsid", "bash")
	daemon := startInterpreter(t, s.mnt, "setsid", "bash")
	bystander := startInterpreter(t, s.mnt, "setsid", "bash")
	shell("seq 9999 >original && echo old >other && sync original other . && cat original >copy", "ok")
	daemon("exec 8>state && sync state && echo unsynced >&8", "ok")

	c.Must("blocklist", "add", s.process(t).Client)
	saysEventually(t, c, []string{"copy"}, "lost", s.mnt)
	saysEventually(t, c, []string{"state"}, "lost", s.mnt)
	check := func() {
		t.Helper()
		shell("echo 1 >new && echo 2 >new && echo more >>other", "ok")
		for _, line := range []string{"rm original", "mv new original", "true >original", "echo x 1<>original"} {
			shell(line, "Input/output error")
			daemon(line, "Input/output error")
		}
		shell("rm new && seq 9999 | cmp - original", "ok")
		bystander("echo rewritten >other", "ok")
	}
	check()
	s.takeOver(t)
	check()
	daemon("! echo more >&8 && exec 8>&- && echo again >state && sync state", "ok") // the write has told it
	s.crash(t)
	daemon("rm state", "ok")
	shell("rm original", "Input/output error")
	shell("getfattr -n ceph.mount.accept . && rm original", "ok")
}
