package integration

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

// The last release evicts a mount and journals its claims. The mount returns after an upgrade of the rank.
func TestReleasedClaimsSurviveAnUpgrade(t *testing.T) {
	release := harness.BinaryOf(t, harness.Releases[len(harness.Releases)-1])
	c := harness.Up(t, harness.WithBinary(release), harness.Args("--osds", "1", "--session-validity", "3s", "--revoke-deadline", "2s"))
	late, other := c.Mount("--dirty-expire", "1m"), c.Mount()
	// In another process, because each child of this one would close the file on the stopped mount.
	holder := exec.Command(harness.Need(t, "python3"), "-uc", `
import fcntl, os, sys
f = open(sys.argv[1], "wb", buffering=0)
fcntl.lockf(f, fcntl.LOCK_EX)
os.fsync(f)
f.write(b"buffered")
print("written")
sys.stdin.read()
f.write(b" and more")
os.fsync(f)`, late+"/f")
	output := &heard{t: t}
	holder.Stdout, holder.Stderr = output, os.Stderr
	input, err := holder.StdinPipe()
	must(t, err)
	must(t, holder.Start())
	output.await("written")

	pid := server(t, c, late)
	stopProcess(t, pid)
	c.Restart("mds.a")
	sh(t, other, "mkdir evicted; sync .")
	saysEventually(t, c, []string{"did not reconnect"}, "events", "--kind", "client")

	c.UseBinary(harness.Binary(t))
	c.Restart("mds.a")
	sh(t, other, "mkdir upgraded")
	must(t, syscall.Kill(pid, syscall.SIGCONT))
	sh(t, late, "test -d upgraded")
	must(t, input.Close())
	must(t, holder.Wait())
	wantContents(t, other+"/f", []byte("buffered and more"))
	says(t, c, []string{"nothing was lost"}, "lost", late)
}
