package mon

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
)

func TestOSDsGetAboutAHundredPGs(t *testing.T) {
	for osds := 3; osds <= 2000; osds++ {
		pgs := int(DataPGsFor(osds))
		if each := (pgs + pgs/dataPerMetaPG) * autoReplicas / osds; each < 70 || each > 143 {
			t.Errorf("%d OSDs have %d PGs each", osds, each)
		}
	}
}

func TestLargeClusterFillsEvenlyAndRecoversInFewEpochs(t *testing.T) {
	c := newSite(t, 10, DataPGsFor(100))
	before := c.fullAt()
	c.settle(120 * second)
	if c.fullAt() < 92 || before > 85 {
		t.Errorf("full at %.1f %%, and at %.1f %% before balancing", c.fullAt(), before)
	}
	c.cost = cost{}
	c.failAndReturn()
	if c.epochs > 20 || c.deltaBytes > 150*c.changedPGs || c.surveys > 2*surveyBudget {
		t.Errorf("%d epochs with %d bytes for %d changes of PGs; %d PGs surveyed in a step", c.epochs, c.deltaBytes, c.changedPGs, c.surveys)
	}
	surveys := c.l.index.surveys
	c.step(Gone{From: osdConn(5)})
	c.step(Message{From: osdConn(5), Msg: new(siteBoot(5, 3))})
	c.settle(second)
	if c.l.index.surveys-surveys > 300 {
		t.Errorf("the restart of an OSD with 80 PGs made the leader place %d", c.l.index.surveys-surveys)
	}
}

func TestBalancerWorksInBoundedTurns(t *testing.T) {
	c := newSite(t, 30, 512) // five PGs for each OSD cannot come within the tolerance
	b := newBalancer(c.s.OSD, c.l.weightOf, c.l.toleranceFor, balanceMoves)
	const budget = 10_000
	for done, last := false, 0; !done; last = b.work {
		done = b.run(budget)
		if b.work-last > 2*budget {
			t.Fatalf("a turn did %d units of work", b.work-last)
		}
	}
	if len(b.on) == 0 || b.work > 8*balanceBudget {
		t.Errorf("%d moves took %d units of work", len(b.on), b.work)
	}
}

func TestGrowthMovesLittleMoreThanTheNewHostsShare(t *testing.T) {
	c := newSite(t, 5, DataPGsFor(50))
	c.settle(120 * second)
	c.cost = cost{}
	if ratio := c.grow(); ratio > 1.5 || c.fullAt() < 92 {
		t.Errorf("copied %.2f times the new host's share; full at %.1f %%", ratio, c.fullAt())
	}
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

func (c *site) reportCost(b *testing.B) {
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(c.epochs), "epochs")
	b.ReportMetric(float64(c.deltaBytes)/1024, "delta-KiB")
	b.ReportMetric(milliseconds(c.cost.step), "longest-step-ms")
	b.ReportMetric(milliseconds(c.apply), "longest-apply-ms")
	b.ReportMetric(milliseconds(c.applyDelta), "longest-delta-ms")
	c.cost = cost{}
}

// BenchmarkSite is part of `make scale`. Each part runs once, on the site that the last one left.
func BenchmarkSite(b *testing.B) {
	for _, hosts := range []int{10, 100} {
		var c *site
		balanced := func(b *testing.B) {
			if c == nil {
				c = newSite(b, hosts, DataPGsFor(hosts*disksPerHost))
				c.settle(120 * second)
			}
			c.tb = b
		}
		b.Run(fmt.Sprintf("%d-OSDs/balance", hosts*disksPerHost), func(b *testing.B) {
			balanced(b)
			b.ReportMetric(float64(3*len(c.s.OSD.PGs)/len(c.s.OSD.OSDs)), "PGs/OSD")
			b.ReportMetric(c.fullAt(), "full-at-%")
			b.ReportMetric(float64(len(c.s.OSD.Encode()))/1024, "map-KiB")
			var encode time.Duration
			timed(&encode, func() { c.s.OSD.Encode() })
			b.ReportMetric(milliseconds(encode), "encode-map-ms")
			c.reportCost(b)
		})
		b.Run(fmt.Sprintf("%d-OSDs/failure", hosts*disksPerHost), func(b *testing.B) {
			balanced(b)
			file, stored := mapfile.Log{Path: filepath.Join(b.TempDir(), mapfile.Name)}, 0
			c.onEpoch = func(m *clustermap.OSDMap) {
				n, err := file.Store(mapfile.Copy{OSD: m, FS: c.s.FS})
				stored += n
				if err != nil {
					b.Fatal(err)
				}
			}
			c.onEpoch(c.client)
			stored, c.cost = 0, cost{}
			c.failAndReturn()
			b.ReportMetric(float64(stored)/1024, "OSD-stores-KiB")
			c.reportCost(b)
		})
	}
	for _, hosts := range []int{10, 86} { // one more doubles the PGs
		b.Run(fmt.Sprintf("%d-OSDs/growth", hosts*disksPerHost), func(b *testing.B) {
			c := newSite(b, hosts, DataPGsFor(hosts*disksPerHost))
			c.settle(120 * second)
			start := c.now
			c.cost = cost{}
			b.ReportMetric(c.grow(), "copied/needed")
			b.ReportMetric(float64(c.changed-start)/float64(3600*second), "hours")
			b.ReportMetric(c.fullAt(), "full-at-%")
			c.reportCost(b)
		})
	}
}
