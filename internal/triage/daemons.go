package triage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// A daemon reports every second. It runs, and its report counts, for so long after the last one.
	reportLasts = 3 * second
	forgetAfter = 600 * second
)

// daemonID is the same for all instances of a daemon.
type daemonID struct {
	kind wire.Kind
	num  uint32
}

func idOf(i wire.Instance) daemonID { return daemonID{i.Kind, i.Num} }

// daemon is what is known of the newest instance of an OSD or MDS.
type daemon struct {
	instance wire.Instance
	name     string
	addr     string
	host     string

	heardAt   int64
	runsSince int64 // it has been heard without a gap

	probes     bool // false for releases before 0.5.0
	reportedAt int64
	links      []wire.LinkState
	port       wire.PortState
	disk       wire.DiskState
	history    diskHistory

	complaints map[wire.Instance]complaint // its own, by the OSD that they are about
	returns    []int64                     // when it asked to come back after being marked down
}

// complaint says that an OSD's core gets no answer from a peer.
type complaint struct {
	missedAt  int64 // it has missed heartbeats; 0: not
	refused   bool  // and its host has refused a connection
	dropSince int64 // it has been proposed to drop the peer from PGs, without a pause
	dropAt    int64
}

func (d *daemon) isOSD() bool              { return d.instance.Kind == wire.KindOSD }
func (d *daemon) osd() wire.OSDID          { return wire.OSDID(d.instance.Num) }
func (d *daemon) runs(now int64) bool      { return now-d.heardAt < reportLasts }
func (d *daemon) reporting(now int64) bool { return d.probes && now-d.reportedAt < reportLasts }

// HostOf returns the host of a daemon's address.
func HostOf(addr string) string { return addr[:max(strings.LastIndexByte(addr, ':'), 0)] }

// roster holds the daemons that were heard lately.
type roster struct {
	byID   map[daemonID]*daemon
	all    []*daemon            // in a fixed order
	byHost map[string][]*daemon // likewise
	hosts  []string             // sorted
}

func compareDaemons(a, b *daemon) int {
	return cmp.Or(cmp.Compare(a.instance.Kind, b.instance.Kind), cmp.Compare(a.instance.Num, b.instance.Num))
}

// find returns nil for an instance that is unknown or has a successor.
func (r *roster) find(i wire.Instance) *daemon {
	if d := r.byID[idOf(i)]; d != nil && d.instance == i {
		return d
	}
	return nil
}

// add replaces an earlier instance of the same daemon.
func (r *roster) add(i wire.Instance, addr string) *daemon {
	if old := r.byID[idOf(i)]; old != nil {
		r.remove(old)
	}
	d := &daemon{instance: i, addr: addr, host: HostOf(addr), name: fmt.Sprintf("%v.%d", i.Kind, i.Num),
		complaints: map[wire.Instance]complaint{}}
	insert := func(list []*daemon) []*daemon {
		at, _ := slices.BinarySearchFunc(list, d, compareDaemons)
		return slices.Insert(list, at, d)
	}
	r.byID[idOf(i)] = d
	r.all = insert(r.all)
	r.byHost[d.host] = insert(r.byHost[d.host])
	if at, known := slices.BinarySearch(r.hosts, d.host); !known {
		r.hosts = slices.Insert(r.hosts, at, d.host)
	}
	return d
}

func (r *roster) remove(d *daemon) {
	same := func(other *daemon) bool { return other == d }
	delete(r.byID, idOf(d.instance))
	r.all = slices.DeleteFunc(r.all, same)
	r.byHost[d.host] = slices.DeleteFunc(r.byHost[d.host], same)
	if len(r.byHost[d.host]) == 0 {
		delete(r.byHost, d.host)
		r.hosts = slices.DeleteFunc(r.hosts, func(h string) bool { return h == d.host })
	}
}

// expire forgets the daemons that have long been silent, and the complaints that were not repeated.
func (r *roster) expire(now, complaintAge int64) {
	for _, d := range slices.Clone(r.all) {
		maps.DeleteFunc(d.complaints, func(_ wire.Instance, c complaint) bool {
			return now-max(c.missedAt, c.dropAt) > complaintAge
		})
		if now-d.heardAt > forgetAfter {
			r.remove(d)
		}
	}
}

// accusedBy lists the known daemons that d complains about.
func (r *roster) accusedBy(d *daemon) (accused []*daemon) {
	for i := range d.complaints {
		if other := r.find(i); other != nil {
			accused = append(accused, other)
		}
	}
	slices.SortFunc(accused, compareDaemons)
	return accused
}

// Heard takes a sign of life of a daemon.
func (j *Judge) Heard(now int64, i wire.Instance, addr string) {
	d := j.roster.find(i)
	if d == nil {
		d = j.roster.add(i, addr)
		d.runsSince = now
		// Its disk may have been replaced. An MDS, in contrast, restarts whenever it loses its rank.
		j.suspects = slices.DeleteFunc(j.suspects, func(s *suspect) bool { return d.isOSD() && s.part == daemonPart(d) })
	}
	if !d.runs(now) {
		d.runsSince = now
	}
	d.heardAt = now
}

// Report takes a daemon's measurements, and returns whom it should probe.
func (j *Judge) Report(now int64, i wire.Instance, m *wire.ProbeReport) *wire.ProbePlan {
	j.Heard(now, i, m.Addr)
	d := j.roster.find(i)
	d.name = m.Name
	d.probes = true
	d.reportedAt = now
	d.links = slices.Clone(m.Links[:min(len(m.Links), 2*maxTargets)])
	j.notePort(now, d, m.Port)
	j.discountLoad(now, d)
	d.disk = m.Disk
	d.disk.Class = j.classOf(d)
	d.history.add(now, d.disk)
	j.complainOfUnheard(now, d)
	return j.roster.plan(now, d)
}

// complainOfUnheard takes d's bad links to OSDs that a new leader has never heard for complaints. Their
// heartbeats may pass, and the probes soon end, since no plan of this leader has them.
func (j *Judge) complainOfUnheard(now int64, d *daemon) {
	if now-j.since >= doubtUntil {
		return
	}
	for _, s := range d.links {
		if s.Peer.Kind == wire.KindOSD && bad(s) && j.roster.find(s.Peer) == nil {
			j.Complain(now, d.instance, &wire.OSDFailure{Instance: s.Peer})
		}
	}
}

// Complain takes an OSD's report that a peer misses its heartbeats, or does so no longer.
func (j *Judge) Complain(now int64, from wire.Instance, m *wire.OSDFailure) {
	d := j.roster.find(from)
	if d == nil {
		return
	}
	if m.Alive {
		delete(d.complaints, m.Instance)
		return
	}
	c := d.complaints[m.Instance]
	c.missedAt = max(now, 1)
	c.refused = c.refused || m.Refused
	d.complaints[m.Instance] = c
}

// MarkedDown ends the complaints of and about an OSD: it gets no heartbeats while it is down.
func (j *Judge) MarkedDown(i wire.Instance) {
	for _, d := range j.roster.all {
		delete(d.complaints, i)
		if d.instance == i {
			clear(d.complaints)
		}
	}
}
