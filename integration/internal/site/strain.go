package site

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// Strains are the faults that break nothing. The cluster must not make them worse.
func Strains(t *testing.T) []Fault {
	kinds := []Fault{
		{"full-port", func(c Injector) (string, func()) { return c.slowPort("32k", false) }},
		{"long-queue", func(c Injector) (string, func()) { return c.slowPort("5m", true) }}, // one second
	}
	if harness.HasWrongClock(t) {
		kinds = append(kinds, Fault{"wrong-clock", Injector.wrongClock})
	}
	return kinds
}

// slowPort lets a server catch up behind a slow port with a queue of some size, while a client streams.
// A queue that delays a probe by 3 s silences it, and then a quarantine is allowed.
func (c Injector) slowPort(queue string, silencesProbes bool) (string, func()) {
	const stream = "dd if=/dev/urandom of=mnt/full-port bs=1M count=24 conv=fsync status=none"
	c.Cluster.AwaitHealthy()
	s, client, algorithm := c.server(), c.Cluster.Clients[0], pick(c, congestionControls(c.Cluster.t)...)
	useAlgorithm := func(option string, segments int) {
		for _, each := range c.Cluster.Servers {
			each.Must(fmt.Sprint("ip link set eth0 gso_max_segs ", segments, " && ip route change 10.0.0.0/24 dev eth0 ", option))
		}
		client.Must(fmt.Sprint("ip link set eth0 gso_max_segs ", segments))
	}
	s.Stop(syscall.SIGTERM)
	client.Must(stream)
	useAlgorithm("congctl "+algorithm, 1)
	unlimit := s.LimitPort("rate 40mbit burst 16k limit " + queue)
	s.Start()
	before := c.Cluster.awaitBoots()
	client.Must(stream)
	c.AwaitProgress()
	c.Cluster.AwaitHealthy()
	if !silencesProbes || Shell(c.Cluster.Admin, "capstan events --since 2m | grep 'quarantined: .* cannot reach .* on "+s.Name+"\\|quarantined: "+s.Name+" cannot reach'") != nil {
		c.Cluster.wantNoneMarkedDown(before, "behind a slow port")
	}
	unlimit()
	useAlgorithm("", 65535)
	client.Must("rm mnt/full-port")
	return s.Name + ", " + algorithm, nil
}

// wrongClock steps the clock of one server. Other hosts must be served, and a purge there must find
// nothing old.
func (c Injector) wrongClock() (string, func()) {
	const day = 24 * time.Hour
	c.Cluster.AwaitHealthy()
	s, offset := pick(c, c.leader(), c.holder(), c.server()), pick(c, -2*time.Hour, 6*time.Hour, 2*day, 20*day)
	before := c.Cluster.awaitBoots()
	s.SetClock(offset)
	c.AwaitProgress()
	c.Cluster.Admin.Must("for i in $(seq 10); do capstan df >/dev/null || exit; done")
	client := c.Cluster.Clients[0]
	client.Must("mkdir mnt/wrong-clock && touch mnt/wrong-clock/new && capstan sync mnt")
	client.Must(`test -z "$(find mnt/wrong-clock -newerct '10 minutes' -o ! -newerct '10 minutes ago')"`)
	s.Must("capstan purge --direct " + c.Cluster.Mounts.Root() + "/wrong-clock --unused 1h --apply")
	client.Must("rm mnt/wrong-clock/new && rmdir mnt/wrong-clock")
	AwaitSuccess(c.Cluster.t, c.Cluster.Admin, "capstan health | grep 'CLOCK_SKEW.*"+s.Name+"'")
	c.Cluster.wantNoneMarkedDown(before, "beside a wrong clock")
	return fmt.Sprint(s.Name, ", ", offset), func() { s.SetClock(0) }
}

// awaitBoots waits until all OSDs are up.
func (c *Cluster) awaitBoots() (boots []osdBoot) {
	testkit.Await(c.t, "all OSDs", func() bool {
		boots = c.osdBoots()
		return !slices.ContainsFunc(boots, func(o osdBoot) bool { return !o.Up })
	})
	return boots
}

func (c *Cluster) wantNoneMarkedDown(before []osdBoot, when string) {
	if !slices.Equal(before, c.osdBoots()) {
		c.t.Errorf("OSDs were marked down %s:\n%s", when, c.Admin.Must("capstan events --since 2m"))
	}
}

// congestionControls returns cubic and BBR, as far as the kernel has them.
func congestionControls(t *testing.T) []string {
	available, err := os.ReadFile("/proc/sys/net/ipv4/tcp_available_congestion_control")
	must(t, err)
	return slices.DeleteFunc(strings.Fields(string(available)), func(name string) bool { return name != "cubic" && name != "bbr" })
}
