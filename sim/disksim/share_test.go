package disksim

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// sites are hard disks on 10 Gbit/s and NVMe disks on 25 Gbit/s, with small and with large objects.
// Clients keep the disks busy for about a fifth of the time.
func sites() []site {
	if os.Getenv("CAPSTAN_REAL") == "" {
		return []site{{hdd, 6, 16, 40, 110_000, 0.8, 25}}
	}
	return []site{
		{hdd, 6, 32, 400, 110_000, 0.8, 25},
		{hdd, 6, 32, 30, 4 << 20, 0.8, 25},
		{nvme, 6, 32, 1000, 110_000, 0.32, 4000},
		{nvme, 6, 32, 30, 4 << 20, 0.32, 4000},
	}
}

func (s site) String() string { return fmt.Sprintf("%s/%dkB", s.name, s.objectBytes/1000) }

// idleP99 runs only the clients, for 5000 reads.
func (w *world) idleP99() int64 {
	if w.readsPerOSD > 0 {
		w.until(func() bool { return len(w.latencies) >= 5000 })
	}
	return w.p99()
}

// checkP99 compares the clients' latency since idleP99 with its result.
func (w *world) checkP99(idle int64) { w.checkP99Within(2, idle) }

func (w *world) checkP99Within(factor float64, idle int64) {
	busy := w.p99()
	w.t.Logf("the clients' p99 goes from %.2f to %.2f ms", float64(idle)/1e6, float64(busy)/1e6)
	if float64(busy) > factor*float64(idle) {
		w.t.Errorf("p99 is %.1f times idle, want at most %v", float64(busy)/float64(idle), factor)
	}
}

// eachSite runs f with and without clients. It logs the rate at which f has moved bytes on each
// of so many disks, and checks the clients' latency meanwhile.
func eachSite(t *testing.T, f func(w *world) (bytes uint64, disks int)) {
	for _, s := range sites() {
		t.Run(s.String(), func(t *testing.T) {
			var rates []float64
			for _, reads := range []float64{0, s.readsPerOSD} {
				s.readsPerOSD = reads
				w := newWorld(t, s)
				idle, began := w.idleP99(), w.now
				bytes, disks := f(w)
				rates = append(rates, float64(bytes)/float64(disks)/float64(w.now-began)*1e3)
				if reads > 0 {
					t.Logf("%.0f MB/s per disk alone, %.1f beside clients", rates[0], rates[1])
					w.checkP99(idle)
				}
			}
		})
	}
}

func TestScrubYieldsToClients(t *testing.T) {
	eachSite(t, func(w *world) (bytes uint64, disks int) {
		// Each OSD leads one scrub at a time, as when they are scheduled.
		current := make([]int, w.osds)
		for id := range current {
			current[id] = id - w.osds
		}
		w.until(func() bool {
			running := false
			for id, n := range w.nodes[:w.osds] {
				if current[id] >= w.pgs {
					continue
				}
				running = true
				sum := n.core.Scrubbed(wire.PGID{Pool: pool, Num: uint32(current[id])})
				if sum.Running {
					continue
				}
				bytes += 3 * sum.Bytes
				if current[id] += w.osds; current[id] < w.pgs {
					if err := n.core.Scrub(wire.PGID{Pool: pool, Num: uint32(current[id])}, true, false); err != nil {
						w.t.Fatal(err)
					}
				}
			}
			return !running
		})
		if want := 3 * uint64(w.pgs*w.objects) * w.objectBytes; bytes != want {
			w.t.Errorf("%d bytes scrubbed, want %d", bytes, want)
		}
		return bytes, w.osds
	})
}

// replaceThirdReplica drops a member of each PG and waits until the OSD that to names has its
// objects. It checks how much was sent for that, and returns how much was needed.
func (w *world) replaceThirdReplica(to func(up []wire.OSDID) wire.OSDID) (need uint64) {
	return w.replaceIn(w.m.PGIDs(), func(pg wire.PGID) wire.OSDID { return to(w.up[pg]) })
}

// replaceIn does so in some PGs.
func (w *world) replaceIn(pgs []wire.PGID, to func(wire.PGID) wire.OSDID) (need uint64) {
	for _, pg := range pgs {
		cfg := w.m.PGs[pg]
		w.up[pg][2] = to(pg)
		cfg.Interval, cfg.InSync, cfg.Learners = cfg.Interval+1, cfg.InSync[:2], []clustermap.Member{member(w.up[pg][2])}
		w.m.PGs[pg] = cfg
		need += uint64(len(w.names[pg])) * w.objectBytes
	}
	w.publish()
	w.until(func() bool {
		return !slices.ContainsFunc(pgs, func(pg wire.PGID) bool { return w.nodes[w.up[pg][2]].store.Count(pg) < w.objects })
	})
	sent := uint64(0)
	for _, n := range w.nodes {
		sent += n.core.Stats().CopiedBytes
	}
	if ratio := float64(sent) / float64(need); ratio < 1 || ratio > 1.02 {
		w.t.Errorf("%.3f times the need was sent", ratio)
	}
	return need
}

// After a disk has failed, all others read and write.
func TestRecoveryYieldsToClients(t *testing.T) {
	eachSite(t, func(w *world) (uint64, int) {
		return w.replaceThirdReplica(func(up []wire.OSDID) wire.OSDID {
			for {
				if id := wire.OSDID(w.rng.IntN(w.osds)); !slices.Contains(up, id) {
					return id
				}
			}
		}), w.osds
	})
}

// All OSDs fill one new disk.
func TestRefillSendsEachObjectOnce(t *testing.T) {
	eachSite(t, func(w *world) (uint64, int) {
		return w.replaceThirdReplica(func([]wire.OSDID) wire.OSDID { return wire.OSDID(w.osds) }), 1
	})
}

// On 1 Gbit/s, copies are on their way for longer than the learner waits before it asks again.
func TestRefillOverASlowLink(t *testing.T) {
	w := newWorld(t, site{nvme, 6, 16, 4, 4 << 20, 8, 0})
	began := w.now
	need := w.replaceThirdReplica(func([]wire.OSDID) wire.OSDID { return wire.OSDID(w.osds) })
	if used := float64(need) * w.netByteNs / float64(w.now-began); used < 0.8 {
		t.Errorf("the refill used %.0f %% of the link", 100*used)
	}
	if queued := float64(w.longestQueueNs) / w.netByteNs; queued > 80<<20 {
		t.Errorf("%.0f MB were on their way at once, more than the window", queued/1e6)
	}
}

// The old copies are deleted as fast as the store commits, not a fixed number in each tick.
func TestDeletionFollowsTheDisk(t *testing.T) {
	w := newWorld(t, site{nvme, 4, 1, 5000, 1, 0.32, 0})
	pg := wire.PGID{Pool: pool}
	old := w.nodes[w.up[pg][2]].store
	w.replaceThirdReplica(func([]wire.OSDID) wire.OSDID { return wire.OSDID(w.osds) })
	w.until(func() bool { return old.Count(pg) < w.objects })
	if took := w.until(func() bool { return old.Count(pg) == 0 }); took > 50*ms {
		t.Errorf("deleting %d objects took %d ms of virtual time", w.objects, took/ms)
	}
}
