package triage

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

const second = int64(1e9)

const (
	decideEvery = second / 2

	// The probation doubles with each relapse. The longest leaves time to return within a minute.
	firstProbation   = 10 * second
	longestProbation = 40 * second

	// A suspect that has been silent for so long is dead, and no longer keeps others from quarantine.
	deadAfter = 30 * second
)

// Cluster is what a Judge needs to know of the maps.
type Cluster interface {
	PlaceOf(wire.OSDID) Place
	// Needs says why the cluster cannot do without these OSDs, or returns "". If they are useless, a PG
	// that can be refilled without them does not need them.
	Needs(osds []wire.OSDID, useless bool) string
	// Rebuilt reports whether these OSDs are out, and other OSDs have all their replicas and shards.
	Rebuilt(osds []wire.OSDID) bool
	// NearlyFull reports whether some OSD is nearly full.
	NearlyFull() bool
	// Ranks counts those that a host holds.
	Ranks(host string) int
	// Hosts lists those with an OSD that is up, or has only fallen silent.
	Hosts() []string
	// MonitorHosts has one entry for each monitor.
	MonitorHosts() []string
}

// Place has the names that an administrator knows.
type Place struct{ Device, Class, Host, Domain string }

// Settings are those of mon.Settings that concern the Judge.
type Settings struct {
	ComplaintAge int64 // for so long a complaint counts
	Memory       int64 // and a return or a quarantine
	Returns      int   // an OSD that returns more often is unsteady; 0: nobody gets a probation
	WarnOnly     bool  // nothing is quarantined
}

// Kind is a kind of sickness.
type Kind string

// The kinds.
const (
	Network  Kind = "network"
	HungDisk Kind = "hung disk"
	SlowDisk Kind = "slow disk"
	Unsteady Kind = "unsteady"
)

// charge is what speaks against a part at one time.
type charge struct {
	kind         Kind
	subject      string
	evidence     string
	confirmAfter int64
	common       bool // its peers are no better
	degraded     bool // its links lose or delay packets
	eitherEnd    bool // the part at their other end would explain them too
	useless      bool // it can serve no PG, so that it is as good as dead
}

// suspect is a part under a charge. It has at most one for its links, and one for itself.
type suspect struct {
	part
	charge
	since       int64
	chargedAt   int64 // last
	confirmed   bool
	quarantined bool
	rebuilt     bool   // its data is on other OSDs
	obstacle    string // why a confirmed suspect is not quarantined
	probation   int64
}

// release is the end of a part's last quarantine.
type release struct{ at, probation int64 }

// Judge lives as long as its monitor leads.
type Judge struct {
	cluster Cluster
	set     Settings
	since   int64
	home    string // the monitor's own host

	roster    roster
	suspects  []*suspect // the oldest first
	releases  map[part]release
	decidedAt int64

	portLoadedUntil map[string]int64 // by host

	unexplained      []link // bad ones that no single part explains
	unexplainedSince int64
	calmAt           int64 // until then the network as a whole is in doubt
	homeLossSince    int64 // see examineHome; 0: it loses none
	unheardSince     int64 // see examineInbound; 0: all is well
}

// New returns a Judge that knows nothing yet.
func New(cluster Cluster, set Settings, now int64) *Judge {
	return &Judge{cluster: cluster, set: set, since: now, releases: map[part]release{}, portLoadedUntil: map[string]int64{},
		roster: roster{byID: map[daemonID]*daemon{}, byHost: map[string][]*daemon{}}}
}

// Tune replaces the settings.
func (j *Judge) Tune(set Settings) { j.set = set }

// SetAddr gives the address of the monitor itself.
func (j *Judge) SetAddr(addr string) { j.home = HostOf(addr) }

// Decide weighs the evidence. Call it at each tick.
func (j *Judge) Decide(now int64) {
	if now-j.decidedAt < decideEvery {
		return
	}
	j.decidedAt = now
	j.roster.expire(now, j.set.ComplaintAge)
	maps.DeleteFunc(j.releases, func(_ part, r release) bool { return now-r.at > j.set.Memory })
	maps.DeleteFunc(j.portLoadedUntil, func(_ string, until int64) bool { return now >= until })
	for _, d := range j.roster.all { // the other end may have reported its load since
		j.discountLoad(now, d)
	}
	j.examineLinks(now)
	j.examineDisks(now)
	j.examineHome(now)
	j.examineInbound(now)
	var kept []*suspect
	for _, s := range j.suspects {
		if !j.cleared(now, s) {
			kept = append(kept, s)
		} else if s.quarantined {
			j.releases[s.part] = release{now, s.probation}
		}
	}
	j.suspects = kept
	for _, s := range j.suspects {
		j.sentence(now, s)
	}
}

func (j *Judge) find(p part, kind Kind) *suspect {
	for _, s := range j.suspects {
		if s.part == p && (s.kind == Network) == (kind == Network) {
			return s
		}
	}
	return nil
}

func (j *Judge) charge(now int64, p part, c charge) *suspect {
	s := j.find(p, c.kind)
	if s == nil {
		s = &suspect{part: p, since: now}
		if j.set.Returns > 0 {
			s.probation = min(max(2*j.releases[p].probation, firstProbation), longestProbation)
		}
		j.suspects = append(j.suspects, s)
	}
	s.charge = c
	s.chargedAt = now
	return s
}

// presence returns for how long some daemon of p has run without a gap, and when one was last heard.
func (j *Judge) presence(now int64, p part) (runsFor, heardAt int64) {
	for _, d := range j.daemonsOf(p) {
		heardAt = max(heardAt, d.heardAt)
		if d.runs(now) {
			runsFor = max(runsFor, now-d.runsSince)
		}
	}
	return runsFor, heardAt
}

// probationLeft counts only the time in which the suspect runs, since only then is it tested.
func (j *Judge) probationLeft(now int64, s *suspect) int64 {
	runsFor, _ := j.presence(now, s.part)
	return s.probation - min(now-s.chargedAt, runsFor)
}

// cleared reports whether nothing is held against a suspect any more.
func (j *Judge) cleared(now int64, s *suspect) bool {
	if s.chargedAt == now {
		return false
	}
	_, heardAt := j.presence(now, s.part)
	return !s.quarantined || j.probationLeft(now, s) <= 0 || now-heardAt > deadAfter
}

// sentence confirms a suspect, and begins or suspends its quarantine.
func (j *Judge) sentence(now int64, s *suspect) {
	if !s.confirmed && s.kind == Network {
		// After an outage the monitor may hear a host before its peers do.
		runsFor, _ := j.presence(now, s.part)
		justBack := runsFor == 0 || runsFor < min(reportLasts, now-j.since-hearAllAfter)
		if now-s.since < s.confirmAfter || now < j.calmAt || justBack && !s.degraded {
			return
		}
	}
	s.confirmed = true
	// A part gets no data while it is in quarantine, so the next change of a PG does not make that doubtful.
	s.rebuilt = s.rebuilt && s.quarantined || j.cluster.Rebuilt(j.osdsOf(s.part))
	if s.common && !s.quarantined {
		s.obstacle = "most other disks are slow too"
	} else {
		s.obstacle = j.obstacle(s.part, s.useless && s.chargedAt == now)
	}
	s.quarantined = s.obstacle == ""
}

// obstacle says why p cannot be out of service beside the parts that are, or returns "".
func (j *Judge) obstacle(p part, useless bool) string {
	if j.set.WarnOnly {
		return `the setting quarantine is "warn"`
	}
	osds := j.osdsOf(p)
	if len(osds) == 0 {
		return ""
	}
	if !useless && j.takesSecondDomain(p) {
		return "at most one failure domain is taken out"
	}
	for _, s := range j.suspects {
		if s.quarantined {
			osds = append(osds, j.osdsOf(s.part)...)
		}
	}
	slices.Sort(osds)
	return j.cluster.Needs(slices.Compact(osds), useless)
}

// takesSecondDomain is the brake for parts that still serve. It reports whether p and the quarantined parts lie
// in several failure domains. A part whose data has been rebuilt does not count while the other OSDs have room.
func (j *Judge) takesSecondDomain(p part) bool {
	osds := j.osdsOf(p)
	for _, s := range j.suspects {
		isSpare := s.rebuilt && !j.cluster.NearlyFull()
		if isSpare && s.part == p {
			return false
		}
		if s.quarantined && !isSpare {
			osds = append(osds, j.osdsOf(s.part)...)
		}
	}
	domain := j.cluster.PlaceOf(osds[0]).Domain
	return slices.ContainsFunc(osds, func(id wire.OSDID) bool { return j.cluster.PlaceOf(id).Domain != domain })
}

// quarantineOf returns the quarantined part that d belongs to, or nil.
func (j *Judge) quarantineOf(d *daemon) *suspect {
	for _, s := range j.suspects {
		if s.quarantined && j.contains(s.part, d) {
			return s
		}
	}
	return nil
}

func (j *Judge) suspected(d *daemon) bool {
	return slices.ContainsFunc(j.suspects, func(s *suspect) bool { return j.contains(s.part, d) })
}
