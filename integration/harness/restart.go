package harness

import (
	"bytes"
	"errors"
	"os/exec"
	"time"
)

// Restart is Kill and Start for a test that is using files on a mount meanwhile. A child closes its
// copies of their descriptors at its exec, which on Linux 6.1 waits for writes in progress. Those may
// need the killed daemon, so the child that starts it is made first.
func (c *Cluster) Restart(name string) {
	c.t.Helper()
	var out bytes.Buffer
	cmd := exec.CommandContext(c.t.Context(), "sh", "-c", `read -r _; exec "$0" dev up --dir "$1"`, c.bin, c.Dir)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Second
	trigger, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err == nil {
		c.Kill(name)
		err = errors.Join(trigger.Close(), cmd.Wait())
	}
	if err != nil {
		c.t.Fatalf("restart %s: %v\n%s", name, err, &out)
	}
}
