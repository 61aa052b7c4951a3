package triage

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Finding describes a sick part, for health.
type Finding struct {
	Kind     Kind         `json:"kind"`
	Subject  string       `json:"subject"`
	Evidence string       `json:"evidence"`
	OSDs     []wire.OSDID `json:"osds,omitempty"`
	MDSAddrs []string     `json:"mds_addrs,omitempty"`

	// Obstacle says why it is still in service. It is empty for a part that is out.
	Obstacle string `json:"obstacle,omitempty"`
	// ProbationSeconds is for how much longer a part in quarantine must pass its probes. It is 0
	// for a part that is out because the monitor does not hear it.
	ProbationSeconds int64 `json:"probation_seconds,omitempty"`
}

// Findings lists the confirmed suspects, the largest first.
func (j *Judge) Findings(now int64) []Finding {
	findings := []Finding{}
	if j.unexplained != nil && now < j.calmAt {
		findings = append(findings, Finding{Kind: Network, Subject: "the network", Evidence: j.describe(j.unexplained),
			Obstacle: "no single server is at fault"})
	}
	largestFirst := func(a, b *suspect) int { return int(b.scope) - int(a.scope) }
	for _, s := range slices.SortedStableFunc(slices.Values(j.suspects), largestFirst) {
		if !s.confirmed {
			continue
		}
		f := Finding{Kind: s.kind, Subject: s.subject, Evidence: s.evidence, OSDs: j.osdsOf(s.part), Obstacle: s.obstacle}
		f.MDSAddrs = j.mdsAddrsOf(s.part)
		if s.quarantined {
			f.ProbationSeconds = max(1, (j.probationLeft(now, s)+second-1)/second)
		}
		findings = append(findings, f)
	}
	return append(findings, j.unheardHosts(now)...)
}

// unheardHosts finds the hosts that seem dead to the monitor, and answer the probes of others.
func (j *Judge) unheardHosts(now int64) (findings []Finding) {
	named := map[string]bool{}
	heardLately := func(d *daemon) bool { return now-d.heardAt < 2*reportLasts }
	for _, from := range j.roster.all {
		for _, s := range from.links {
			to := j.roster.find(s.Peer)
			answers := to != nil && from.reporting(now) && s.Sent > 0 && !bad(s)
			if !answers || named[to.host] || slices.ContainsFunc(j.roster.byHost[to.host], heardLately) {
				continue
			}
			named[to.host] = true
			findings = append(findings, Finding{Kind: Network, Subject: j.nameOf(to, oneHost), OSDs: j.osdsOf(hostPart(to.host)),
				Evidence: "it answers " + j.nameOf(from, oneHost) + ", but cannot reach the leading monitor at " + j.home})
		}
	}
	return findings
}
