package triage

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// A disk is slow if its probes have been late for slowFor, with no gap of slowGap, and on average take
	// slowFactor times as long as those of its peers.
	slowFactor = 8
	slowFor    = 9 * second
	slowGap    = 5 * second / 2

	// A disk hangs alone if it has waited hungFactor times as long as its peers.
	hungFactor = 4

	// A disk that moves so much is loaded. Its latency says nothing about its health.
	loadedBytesPerSecond = 4 << 20

	// waitingMs is the latency from which a disk explains why its OSD is late.
	waitingMs = 1000
)

// classOf goes by the map, where an administrator may have corrected the class. A class of the site's
// own does not say whether its disks rotate, so the OSD's own finding stands then.
func (j *Judge) classOf(d *daemon) string {
	if !d.isOSD() {
		return ""
	}
	if class := j.cluster.PlaceOf(d.osd()).Class; class == "hdd" || class == "ssd" {
		return class
	}
	return d.disk.Class
}

// limitsOf returns the wait from which a disk hangs, and the latency below which it is never slow. A
// hard disk may spend 7 s on a weak sector.
func limitsOf(disk wire.DiskState) (hungMs, slowMs uint32) {
	if disk.Class == "hdd" {
		return 8000, 250
	}
	return 5000, 50
}

func latencyMs(disk wire.DiskState) uint32 { return max(disk.WaitMs, disk.LatencyMs) }
func loaded(disk wire.DiskState) bool      { return disk.BytesPerSecond >= loadedBytesPerSecond }

// diskHistory is what the reports of one disk add up to.
type diskHistory struct {
	meanMs            uint64 // of about the last eight reports
	lateSince, lateAt int64
}

// late reports whether a disk has just been late, for another reason than its load.
func late(disk wire.DiskState) bool {
	_, slowMs := limitsOf(disk)
	return latencyMs(disk) >= slowMs && !loaded(disk)
}

func (h *diskHistory) add(now int64, disk wire.DiskState) {
	h.meanMs = (7*h.meanMs + uint64(latencyMs(disk))) / 8
	if !late(disk) {
		return
	}
	if h.lateAt == 0 || now-h.lateAt > slowGap {
		h.lateSince = now
	}
	h.lateAt = now
}

// peerGroup stands for the disks of a class outside a failure domain.
type peerGroup struct {
	class  diskClass
	domain string
}

// diskClass is the class in the map, and the one that decides the limits.
type diskClass struct{ named, limits string }

func (j *Judge) peersOf(d *daemon) peerGroup {
	place := j.placeOf(d)
	return peerGroup{diskClass{place.Class, d.disk.Class}, place.Domain}
}

// examineDisks charges the disks that hang, and those that are much slower than their peers.
func (j *Judge) examineDisks(now int64) {
	usual := map[peerGroup]uint64{}
	for _, d := range j.roster.all {
		if !d.reporting(now) || !late(d.disk) {
			continue
		}
		peers := j.peersOf(d)
		if _, known := usual[peers]; !known {
			usual[peers] = j.usualLatencyMs(now, peers)
		}
		hungMs, slowMs := limitsOf(d.disk)
		h := d.history
		c := charge{subject: j.nameOf(d, oneDaemon)}
		switch {
		case d.disk.WaitMs >= hungMs:
			c.kind = HungDisk
			c.evidence = fmt.Sprintf("its disk has not completed a write for %d s", d.disk.WaitMs/1000)
			c.common = uint64(d.disk.WaitMs) < hungFactor*usual[peers]
			c.useless = !c.common
		case h.lateAt-h.lateSince >= slowFor && usual[peers] > 0 && h.meanMs >= max(uint64(slowMs), slowFactor*usual[peers]):
			c.kind = SlowDisk
			c.evidence = fmt.Sprintf("its disk takes %d ms for a small write, and others %d ms", h.meanMs, usual[peers])
		default:
			continue
		}
		j.charge(now, daemonPart(d), c)
	}
}

// usualLatencyMs is the median of a group, or 0 if it is empty.
func (j *Judge) usualLatencyMs(now int64, group peerGroup) uint64 {
	var all []uint64
	for _, d := range j.roster.all {
		if own := j.peersOf(d); d.isOSD() && d.reporting(now) && own.class == group.class && own.domain != group.domain {
			all = append(all, max(1, d.history.meanMs, uint64(latencyMs(d.disk))))
		}
	}
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[len(all)/2]
}
