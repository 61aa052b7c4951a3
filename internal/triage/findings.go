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

	// Obstacle says why it is still in service. It is empty for a part in quarantine.
	Obstacle string `json:"obstacle,omitempty"`
	// ProbationSeconds is for how much longer a part in quarantine must pass its probes.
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
		if s.quarantined {
			f.ProbationSeconds = max(1, (j.probationLeft(now, s)+second-1)/second)
		}
		findings = append(findings, f)
	}
	return findings
}
