package disksim

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// cluster is a real cluster whose disks are 70 % full.
type cluster struct {
	device
	hosts, disksPerHost int
	diskBytes           float64
	hostGbit            float64
	readsPerOSD         float64
}

// lostPG is a PG of a failed disk.
type lostPG struct{ primary, member, learner wire.OSDID }

func apply(t *testing.T, s mon.State, c mon.Change) mon.State {
	s, err := s.Apply(c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// create makes the maps as the monitors would.
func (c cluster) create(t *testing.T) mon.State {
	osds := c.hosts * c.disksPerHost
	s := apply(t, mon.Empty(), &mon.Bootstrap{Cluster: wire.UUID{1}, Size: 3, MinSize: 2, MetaPGs: 1,
		DataPGs: mon.DataPGsFor(osds), Adaptive: true})
	for id := range wire.OSDID(osds) {
		s = apply(t, s, &mon.OSDBoot{OSDBoot: wire.OSDBoot{ID: id, UUID: member(id).UUID, Instance: instance(id),
			Addr: fmt.Sprint("osd:", id), Host: fmt.Sprint("host", int(id)/c.disksPerHost), Total: uint64(c.diskBytes)}})
	}
	return apply(t, s, &mon.PGCreate{Pool: mon.DataPool})
}

// fail takes a disk out, and lists its PGs as they are then placed.
func fail(t *testing.T, s mon.State, disk wire.OSDID) (lost []lostPG) {
	after := apply(t, s, &mon.OSDPlace{ID: disk}).OSD
	for _, pg := range s.OSD.PGIDs() {
		cfg := s.OSD.PGs[pg]
		if !cfg.Has(member(disk)) {
			continue
		}
		var old, fresh []wire.OSDID
		for _, id := range after.UpSet(pg) {
			if slices.ContainsFunc(cfg.InSync, func(m clustermap.Member) bool { return m.ID == id }) {
				old = append(old, id)
			} else {
				fresh = append(fresh, id)
			}
		}
		if len(old) != 2 || len(fresh) != 1 {
			t.Fatalf("pg %v keeps %v and gains %v", pg, old, fresh)
		}
		lost = append(lost, lostPG{old[0], old[1], fresh[0]})
	}
	return lost
}

// busiest is the most PGs that one disk sends, and the most that one receives.
func busiest(lost []lostPG) (sends, receives int) {
	sent, received := map[wire.OSDID]int{}, map[wire.OSDID]int{}
	for _, pg := range lost {
		sent[pg.primary]++
		received[pg.learner]++
	}
	return slices.Max(slices.Collect(maps.Values(sent))), slices.Max(slices.Collect(maps.Values(received)))
}

// medianFailure fails 15 disks in turn, and returns the median case by the load of the busiest disks.
func (c cluster) medianFailure(t *testing.T) []lostPG {
	s := c.create(t)
	var cases [][]lostPG
	for disk := range wire.OSDID(15) {
		cases = append(cases, fail(t, s, disk))
	}
	load := func(lost []lostPG) int {
		sends, receives := busiest(lost)
		return sends + receives
	}
	slices.SortStableFunc(cases, func(a, b []lostPG) int { return cmp.Compare(load(a), load(b)) })
	t.Logf("the busiest sender and receiver have %d to %d PGs together", load(cases[0]), load(cases[len(cases)-1]))
	return cases[len(cases)/2]
}

// restore recovers PGs of so many objects beside clients, and returns how long that took. Only the
// disks that take part run. Each also leads one healthy PG, which the clients read.
func (c cluster) restore(t *testing.T, lost []lostPG, objects int, objectBytes uint64) int64 {
	ids := map[wire.OSDID]wire.OSDID{}
	id := func(of wire.OSDID) wire.OSDID {
		if _, ok := ids[of]; !ok {
			ids[of] = wire.OSDID(len(ids))
		}
		return ids[of]
	}
	failed := id(wire.NoOSD)
	var placement [][]wire.OSDID
	for _, pg := range lost {
		placement = append(placement, []wire.OSDID{id(pg.primary), id(pg.member), failed})
		id(pg.learner)
	}
	osds := wire.OSDID(len(ids))
	for i := range osds {
		placement = append(placement, []wire.OSDID{i, (i + 1) % osds, (i + 2) % osds})
	}
	w := newPlacedWorld(t, site{c.device, len(ids), len(placement), objects, objectBytes,
		8 * float64(c.disksPerHost) / c.hostGbit, c.readsPerOSD}, placement, len(lost))
	idle, began := w.idleP99(), w.now
	w.replaceIn(w.m.PGIDs()[:len(lost)], func(pg wire.PGID) wire.OSDID { return id(lost[pg.Num].learner) })
	w.checkP99(idle)
	return w.now - began
}

// The PGs are smaller than real ones, so the time is extrapolated in proportion to their objects.
func TestRestoringRedundancy(t *testing.T) {
	if os.Getenv("CAPSTAN_REAL") == "" {
		t.Skip("run by make scale-disks")
	}
	for _, c := range []struct {
		cluster
		small, large int // objects in a PG
	}{
		{cluster{nvme, 3, 8, 8e12, 100, 4000}, 500, 20},
		{cluster{hdd, 10, 12, 16e12, 25, 25}, 3000, 450},
		{cluster{nvme, 100, 10, 8e12, 100, 4000}, 1000, 30},
	} {
		osds := c.hosts * c.disksPerHost
		t.Run(fmt.Sprintf("%d-%s", osds, c.name), func(t *testing.T) {
			lost := c.medianFailure(t)
			pgBytes := 0.7 * c.diskBytes * float64(osds) / 3 / float64(mon.DataPGsFor(osds))
			sends, receives := busiest(lost)
			t.Logf("%d PGs of %.0f GB; one disk sends %d, one receives %d", len(lost), pgBytes/1e9, sends, receives)
			for _, pg := range []site{{objects: c.small, objectBytes: 110_000}, {objects: c.large, objectBytes: 4 << 20}} {
				t.Run(fmt.Sprintf("%dkB", pg.objectBytes/1000), func(t *testing.T) {
					took := float64(c.restore(t, lost, pg.objects, pg.objectBytes)) / 1e9
					factor := pgBytes / float64(pg.objects) / float64(pg.objectBytes)
					t.Logf("%.1f s at 1/%.0f of the size, so %.0f minutes", took, factor, took*factor/60)
				})
			}
		})
	}
}
