package triage

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// scope is the size of a part.
type scope uint8

const (
	oneDaemon scope = iota
	oneHost
	oneDomain
)

// part is what can be taken out of service.
type part struct {
	scope  scope
	daemon daemonID
	name   string // a host's address, or a domain's name
}

func daemonPart(d *daemon) part { return part{scope: oneDaemon, daemon: idOf(d.instance)} }
func hostPart(host string) part { return part{scope: oneHost, name: host} }

// placeOf takes the place of an MDS from an OSD on its host.
func (j *Judge) placeOf(d *daemon) Place {
	if d.isOSD() {
		return j.cluster.PlaceOf(d.osd())
	}
	neighbours := j.roster.byHost[d.host]
	if i := slices.IndexFunc(neighbours, (*daemon).isOSD); i >= 0 {
		return j.cluster.PlaceOf(neighbours[i].osd())
	}
	return Place{Host: d.host, Domain: d.host}
}

// partOf returns the part of the given size that d belongs to.
func (j *Judge) partOf(d *daemon, s scope) part {
	switch s {
	case oneDaemon:
		return daemonPart(d)
	case oneHost:
		return hostPart(d.host)
	}
	return part{scope: oneDomain, name: j.placeOf(d).Domain}
}

func (j *Judge) contains(p part, d *daemon) bool { return j.partOf(d, p.scope) == p }

func (j *Judge) daemonsOf(p part) []*daemon {
	return slices.DeleteFunc(slices.Clone(j.roster.all), func(d *daemon) bool { return !j.contains(p, d) })
}

func (j *Judge) osdsOf(p part) (osds []wire.OSDID) {
	for _, d := range j.daemonsOf(p) {
		if d.isOSD() {
			osds = append(osds, d.osd())
		}
	}
	return osds
}

func (j *Judge) mdsAddrsOf(p part) (addrs []string) {
	for _, d := range j.daemonsOf(p) {
		if d.instance.Kind == wire.KindMDS {
			addrs = append(addrs, d.addr)
		}
	}
	return addrs
}

// nameOf names the part of the given size around d, for people.
func (j *Judge) nameOf(d *daemon, s scope) string {
	place := j.placeOf(d)
	switch {
	case s == oneDaemon && d.isOSD() && place.Device != "":
		return d.name + " (" + place.Device + " on " + place.Host + ")"
	case s == oneDaemon:
		return d.name + " on " + place.Host
	case s == oneHost:
		return place.Host
	}
	return place.Domain
}
