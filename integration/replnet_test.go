package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	osdserver "github.com/capstan-fs/capstan/osd/server"
)

// threeServers starts a healthy cluster, and a client with a mount.
func threeServers(t *testing.T) (servers []*harness.Node, client *harness.Node) {
	lan := harness.NewLAN(t)
	servers, client = []*harness.Node{lan.Add("a"), lan.Add("b"), lan.Add("c")}, lan.Add("client")
	join := "capstan join " + joinToken.FindString(servers[0].Must("capstan init --advertise 10.0.0.1"+serverDir)) + serverDir
	servers[0].Must(startServer)
	for _, h := range servers[1:] {
		h.Must(join)
		h.Must(startServer)
	}
	awaitOutput(t, servers[0], "capstan pool ls", `meta +1 +3 +2 .*\ndata +2 +3 +2 +64 `)
	awaitHealthy(t, servers[0], 3)
	client.Must(join + " --client && capstan mount mnt")
	return servers, client
}

// awaitRoutes waits until each OSD reaches so many peers over the replication network.
func awaitRoutes(t *testing.T, h *harness.Node, want ...int) {
	t.Helper()
	awaitCommand(t, h, "for n in 0 1 2; do capstan daemon osd.$n network --json; done", func(out string) bool {
		var got []int
		for d := json.NewDecoder(strings.NewReader(out)); ; {
			var s osdserver.NetworkState
			if d.Decode(&s) != nil {
				return slices.Equal(slices.Sorted(slices.Values(got)), want)
			}
			got = append(got, s.Routed)
		}
	})
}

func TestThreeServersAreReconfiguredWhileTheyServe(t *testing.T) {
	servers, client := threeServers(t)
	replicationNetwork(t, servers, client)
	severalMDS(t, servers, client)
}

func replicationNetwork(t *testing.T, servers []*harness.Node, client *harness.Node) {
	a, b, c := servers[0], servers[1], servers[2]
	const size = 16 << 20
	// write returns what the servers have sent on each network for a file, in units of its size.
	write := func() (public, second float64) {
		count := func(sign float64) {
			for _, h := range servers {
				public += sign * float64(h.Sent("eth0")) / size
				second += sign * float64(h.Sent("eth1")) / size
			}
		}
		count(-1)
		began := time.Now()
		client.Must(fmt.Sprintf("head -c %d /dev/urandom > data && dd if=data of=mnt/f bs=1M conv=fsync", size))
		count(1)
		t.Logf("sent %.2f times the file on the public network, and %.2f times on the second, in %v", public, second, time.Since(began))
		return public, second
	}
	boots := func() []string {
		found := regexp.MustCompile(`(?i)"boot_?epoch": *\d+|"up": *\w+`).FindAllString(a.Must("capstan osd dump --json"), -1)
		if len(found) != 6 {
			t.Fatalf("the state and the boot epoch of three OSDs: %q", found)
		}
		return found
	}
	before := boots()

	a.AddSecondLink()
	b.AddSecondLink()
	refusedOn(t, a, "capstan config set replication_network 10.1.0.1", "subnet")
	a.Must("capstan config set replication_network " + harness.SecondSubnet)
	awaitRoutes(t, a, 0, 1, 1)
	awaitOutput(t, a, "capstan health", `REPLICATION_NETWORK +osd.\d: .*no second address`)
	c.AddSecondLink()
	awaitRoutes(t, a, 2, 2, 2)
	if public, second := write(); public > 0.5 || second < 2 {
		t.Errorf("both copies should cross the second network")
	}

	fault := func(begin, end func()) {
		t.Helper()
		begin()
		if public, _ := write(); public < 0.2 { // each of the four objects has a copy to or from c
			t.Errorf("the copies of one server should cross the public network")
		}
		awaitOutput(t, a, "capstan health", `REPLICATION_NETWORK +10.1.0.3: .* 10.1.0.1, 10.1.0.2,`)
		end()
		awaitRoutes(t, a, 2, 2, 2)
	}
	fault(c.UnplugSecond, c.PlugSecond)
	if os.Getenv("CAPSTAN_REAL") != "" {
		fault(func() { c.Must("ip link set eth1 down") }, func() { c.Must("ip link set eth1 up") })
		fault(func() { c.SetSecondSwitchMTU(1000) }, func() { c.SetSecondSwitchMTU(1500) })
		fault(func() { c.LoseOnSecond(20) }, func() { c.LoseOnSecond(0) })
	}
	if after := boots(); !slices.Equal(before, after) {
		t.Errorf("an OSD was marked down: %q, then %q", before, after)
	}

	if os.Getenv("CAPSTAN_REAL") != "" { // the public network fails, and the OSD stays down until it is back
		c.Unplug()
		awaitOutput(t, a, "capstan health", "OSD_DOWN")
		down := boots()
		write()
		write()
		if after := boots(); !slices.Equal(down, after) {
			t.Errorf("an OSD flaps: %q, then %q", down, after)
		}
		c.Plug()
		awaitHealthy(t, a, 3)
		awaitRoutes(t, a, 2, 2, 2)
	}

	a.Must("capstan config unset replication_network")
	awaitRoutes(t, a, 0, 0, 0)
	if public, second := write(); public < 2 || second > 0.1 {
		t.Errorf("both copies should cross the public network")
	}
	client.Must("capstan umount mnt && capstan mount mnt && cmp data mnt/f")
}
