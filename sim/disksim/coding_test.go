package disksim

import (
	"os"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/internal/base/erasure"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

var code = erasure.Code{K: 4, M: 2}

type codedSite struct {
	site
	label     string
	p99Factor float64
}

func codedSites() []codedSite {
	if os.Getenv("CAPSTAN_REAL") == "" {
		return []codedSite{{site{hdd, 6, 16, 6, 4 << 20, 0.8, 25}, "hdd", 1.5}}
	}
	return []codedSite{
		{site{hdd, 6, 32, 30, 4 << 20, 0.8, 25}, "hdd", 1.5},
		{site{nvme, 6, 32, 30, 4 << 20, 0, 4000}, "nvme-unlimited-link", 1.3},
		// Here clients' reads queue behind shards on the link, which the scheduler does not see.
		{site{nvme, 6, 32, 30, 4 << 20, 0.32, 4000}, "nvme-25Gbit", 4},
	}
}

// encode converts the pool, with shards on all OSDs, and returns the size of its objects.
func (w *world) encode() (bytes uint64) {
	w.m.Crush = cluster{hosts: len(w.nodes), disksPerHost: 1, diskBytes: 1e12}.create(w.t).OSD.Crush
	for id, o := range w.m.OSDs {
		o.In, o.Reweight = true, crush.One
		w.m.OSDs[id] = o
	}
	p := w.m.Pools[pool]
	p.Rule, p.Coding = mon.RuleName, clustermap.Coding{K: code.K, M: code.M, Domain: crush.Host}
	w.m.Pools[pool] = p
	w.publish()
	w.awaitShards(w.nodes)
	return uint64(w.pgs*w.objects) * w.objectBytes
}

// rebuild loses the OSD that has only shards, and returns their size.
func (w *world) rebuild() (bytes uint64) {
	id := wire.OSDID(w.osds)
	bytes = uint64(countShards(w.nodes[id:])) * code.ShardBytes(w.objectBytes)
	o := w.m.OSDs[id]
	o.In = false
	w.m.OSDs[id] = o
	w.publish()
	w.awaitShards(w.nodes[:id])
	return bytes
}

func (w *world) stopLastOSD() {
	o := w.m.OSDs[wire.OSDID(w.osds)]
	o.Up = false
	w.m.OSDs[o.ID] = o
	w.publish()
}

func countShards(nodes []*node) (count int) {
	for _, n := range nodes {
		for pg, names := range n.store.names {
			if holdsShards(pg) {
				count += len(names)
			}
		}
	}
	return count
}

func (w *world) awaitShards(on []*node) {
	w.until(func() bool { return countShards(on) >= w.pgs*w.objects*(code.K+code.M) })
}

func TestCodingYieldsToClients(t *testing.T) {
	for _, s := range codedSites() {
		t.Run(s.label, func(t *testing.T) {
			for _, s.readsPerOSD = range []float64{0, s.readsPerOSD} {
				w := newWorld(t, s.site)
				w.measure("encoding", s.p99Factor, w.encode)
				w.run(second) // until the last maps are logged
				w.stopLastOSD()
				w.measure("rebuild", s.p99Factor, w.rebuild)
			}
		})
	}
}

func (w *world) measure(name string, p99Factor float64, work func() (bytes uint64)) {
	w.latencies = nil
	idle, began := w.idleP99(), w.now
	bytes := work()
	w.t.Logf("%s beside %.0f reads/s: %.1f MB/s per disk", name, w.readsPerOSD, float64(bytes)/float64(w.osds)/float64(w.now-began)*1e3)
	if w.readsPerOSD > 0 {
		w.checkP99Within(p99Factor, idle)
	}
}

// The entries that install block maps must not count as clients' commits.
func TestEncodingWithoutClientsKeepsDisksBusy(t *testing.T) {
	w := newWorld(t, site{hdd, 6, 16, 6, 4 << 20, 0.8, 0})
	began, busyNs := w.now, int64(0)
	w.encode()
	for _, n := range w.nodes {
		busyNs = max(busyNs, n.disk.busyNs)
	}
	if share := float64(busyNs) / float64(w.now-began); share < 0.7 {
		t.Errorf("the busiest disk worked for %.2f of the time", share)
	}
}
