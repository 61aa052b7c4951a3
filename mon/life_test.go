package mon

import (
	"fmt"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

const (
	rackHosts = 4
	// failuresPerYear is the percentage of the disks that fail in a year.
	failuresPerYear = 2
	mountsPerOSD    = 2
)

// A lifeEvent happens to a site. It returns how often.
type lifeEvent struct {
	name   string
	happen func(*site) (times int)
}

var siteLife = []lifeEvent{
	{"boot", (*site).restart},
	{"mounts-leave", (*site).loseMounts},
	{"nearly-full", (*site).reportNearlyFull},
	{"dead-rack", func(c *site) int { c.fail(0, rackHosts*disksPerHost); return 1 }},
	{"new-rack", func(c *site) int { c.boot(len(c.s.OSD.OSDs)/disksPerHost, rackHosts, 1); return 1 }},
	{"year-of-failures", (*site).failSingly},
	{"split", (*site).split},
}

// restart has all OSDs boot at once under a new leader, as after a power cut.
func (c *site) restart() int {
	c.l = NewLeader(c.l.set, c.now, c.s, true)
	for _, id := range c.s.OSD.OSDIDs() {
		c.step(Message{From: osdConn(id), Msg: new(siteBoot(id, 2))})
	}
	c.settle(2 * second)
	c.report(c.s.OSD.PGIDs())
	return 1
}

func (c *site) loseMounts() int {
	for i := range mountsPerOSD * len(c.s.OSD.OSDs) {
		c.step(Gone{From: ConnID(1<<32 + i)})
	}
	return 1
}

// reportNearlyFull has each OSD report ten times that it is nearly full.
func (c *site) reportNearlyFull() int {
	usual := c.l.set.NearFullPct
	c.l.set.NearFullPct = 50
	for range 10 {
		c.now += second
		c.report(nil)
		c.step(Tick{})
	}
	if !c.s.OSD.NearFull {
		c.tb.Fatal("the cluster is not nearly full")
	}
	c.l.set.NearFullPct = usual
	c.settle(2 * second)
	return 1
}

// failSingly loses the disks of a year one after the other. Nobody removes them.
func (c *site) failSingly() int {
	failures := len(c.s.OSD.OSDs) * failuresPerYear / 100
	for i := range failures {
		c.fail(wire.OSDID((rackHosts+i)*disksPerHost), 1)
	}
	return failures
}

// split doubles the PGs of the data pool.
func (c *site) split() int {
	pool := c.s.OSD.Pools[DataPool]
	change, err := c.l.setPGNum(pool.Name, 2*pool.PGNum)
	if err != nil {
		c.tb.Fatal(err)
	}
	c.l.eff = Effects{}
	c.l.submit(change, request{})
	c.carryOut(c.l.eff)
	c.settle(120 * second)
	if got := c.s.OSD.Pools[DataPool].PGNum; got != 2*pool.PGNum {
		c.tb.Fatalf("the pool grew from %d to %d PGs", pool.PGNum, got)
	}
	return 1
}

// BenchmarkLife is part of `make scale`. It fails if an event's CPU time grows over one and a half
// times as fast as the site.
func BenchmarkLife(b *testing.B) {
	const small, large = 1200, 5000
	const floor = 50 * time.Millisecond // less is mostly noise
	first := map[string]time.Duration{}
	for _, osds := range []int{small, large} {
		b.Run(fmt.Sprint(osds, "-OSDs"), func(b *testing.B) {
			c := newSite(b, osds/disksPerHost, DataPGsFor(osds))
			c.settle(120 * second)
			for _, event := range siteLife {
				c.cost = cost{}
				times := event.happen(c)
				each := c.monitor / time.Duration(times)
				fmt.Printf("%d OSDs %6d PGs  %-16s %3d times %7.2f s of CPU each %5d epochs %7d KiB of deltas\n",
					osds, len(c.s.OSD.PGs), event.name, times, each.Seconds(), c.epochs, c.deltaBytes>>10)
				if osds == small {
					first[event.name] = each
				} else if base, known := first[event.name]; known && each > max(base, floor)*3*large/(2*small) {
					b.Errorf("%s costs %v, and %v with %d OSDs", event.name, each, base, small)
				}
			}
		})
	}
}
