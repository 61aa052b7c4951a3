package integration

import (
	"fmt"
	"os"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// ok-to-stop is needed most during an upgrade, so it must work with the older release.
func TestLongServersAreUpgradedInTurnAndAnOldOneIsRetired(t *testing.T) {
	if os.Getenv("CAPSTAN_REAL") == "" {
		t.Skip("takes a minute: make real")
	}
	old := harness.BinaryOf(t, "0.2.0")
	lan := harness.NewLAN(t)
	servers := []*harness.Node{lan.Add("a"), lan.Add("b"), lan.Add("c"), lan.Add("d")}
	a, d, client := servers[0], servers[3], lan.Add("client")
	join := old + " join " + joinToken.FindString(a.Must(old+" init --advertise "+a.IP+serverDir)) + serverDir
	for i, h := range servers {
		if h != a {
			h.Must(join)
		}
		h.Must(old + " server --osd-size 1GiB" + serverDir + " &")
		awaitOutput(t, h, "capstan osd df", fmt.Sprintf(`osd\.%d +up`, i))
	}
	awaitHealthy(t, a, 4)
	client.Must(join + " --client && " + old + " mount mnt")
	files := writtenFiles{}

	refusedOn(t, a, "capstan server ok-to-stop a b", "would lose their quorum")
	for _, h := range servers[:3] {
		h.Must("capstan server ok-to-stop --wait 2m")
		if out, err := a.Run("capstan server hold d --for 1h"); err == nil {
			t.Fatalf("a hold was accepted while mon.%s is old: %s", h.Name, out)
		}
		h.Must(fmt.Sprint("kill ", pidOn(t, h, " server --osd-size")))
		testkit.Await(t, "the server stops", func() bool { return len(h.Processes()) == 0 })
		files.add(t, client)
		h.Must(startServer)
	}
	awaitHealthy(t, a, 4)

	// The old server does not stop by itself, which gives the time to interrupt the command.
	retire := a.Must("capstan server retire d &")
	awaitOutput(t, a, "cat log", "waiting for d to stop")
	a.Must("kill " + retire)
	awaitOutput(t, a, "cat log", "interrupted.*finishes the work")
	d.Must(fmt.Sprint("kill ", pidOn(t, d, " server --osd-size")))
	a.Must("capstan server retire d")
	awaitHealthy(t, a, 3)
	files.check(t, client)
}
