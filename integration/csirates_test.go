package integration

import (
	"errors"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

// Without keys, neither a mount's key nor its root says which adopted volume it serves.
func TestCSILimitsAnAdoptedVolumeInAnOpenCluster(t *testing.T) {
	c := harness.Up(t, harness.Open())
	d, m := startCSI(t, c, "node1"), c.Mount()
	sh(t, m, "mkdir set")
	c.Must("volume", "adopt", "set", "/set")
	must(t, errors.Join(d.attach("set"), d.stage("set")))
	c.Must("mount", "--takeover", d.path("stage"))
	c.Must("rate", "set", "volume", "set", "--ops", "700")
	saysEventually(t, c, []string{"volume set", `"clients": 1`}, "rate", "ls", "--json")
	must(t, d.unstage("set"))
}
