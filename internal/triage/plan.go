package triage

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// witnesses is from how many hosts each daemon is probed, if there are so many.
	witnesses = 3
	// maxTargets bounds the peers of one daemon. Beyond it, complaints lead to the pairs left out.
	maxTargets = 128
	// handOverAfter is the silence after which the other daemons of a host take over a daemon's probes.
	handOverAfter = 15 * second
)

// plan gives d its share of its host's probes, and the peers that it complains about. Each host probes
// each other one, and successive hosts probe successive daemons there.
func (r *roster) plan(now int64, d *daemon) *wire.ProbePlan {
	plan := &wire.ProbePlan{}
	add := func(peer *daemon) {
		target := wire.ProbeTarget{Instance: peer.instance, Addr: peer.addr}
		if peer.probes && len(plan.Targets) < maxTargets && !slices.Contains(plan.Targets, target) {
			plan.Targets = append(plan.Targets, target)
		}
	}
	for _, peer := range r.accusedBy(d) {
		add(peer)
	}
	probers := slices.DeleteFunc(slices.Clone(r.byHost[d.host]), func(p *daemon) bool {
		return !p.probes || now-p.heardAt > handOverAfter
	})
	here, _ := slices.BinarySearch(r.hosts, d.host)
	others := len(r.hosts) - 1
	for step := range others {
		peers := r.byHost[r.hosts[(here+1+step)%len(r.hosts)]]
		count := min(len(peers), (witnesses*len(peers)+others-1)/others)
		for n := step * count; n < (step+1)*count; n++ {
			if probers[(n+1)%len(probers)] == d {
				add(peers[n%len(peers)])
			}
		}
	}
	return plan
}
