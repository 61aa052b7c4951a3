package integration

import (
	"os"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

func TestSyncCommandsTakeAnyPathAndSpelling(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart,allow_other", "--dirty-expire", "1m")}
	must(t, os.Chmod(s.mnt, 0o777))
	shell := userShell(t, s.mnt, "2001")
	shell("mkfifo fifo && seq 9999 >original && sync -f . fifo", "ok")
	check := func(name, line, want string) {
		t.Run(name, func(t *testing.T) { startInterpreter(t, s.mnt, "bash")(line, want) })
	}
	check("capstan sync of a FIFO", "timeout -s KILL 20 "+programForUsers(t)+" sync fifo", "ok")
	shell("cat original >copy", "ok")
	s.crashWithLoss(t)
	check("joined options", "sync -ff .", ioError)
	check("sync -f of a FIFO", "stat fifo && exec 8<>fifo && sync -f fifo", ioError)
}
