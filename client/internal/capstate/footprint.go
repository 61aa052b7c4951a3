package capstate

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/extent"
)

// A host that writes beside others claims the part of the file that it uses. If all claims are
// disjoint, each host's Fr and Fw come with a region, in which it buffers. I/O outside the region
// waits until the rank has revoked these caps and granted them again.
const (
	claimGap     = 1 << 20   // ranges closer than this are claimed as one
	claimAfter   = 128 << 10 // bytes written before the first claim
	claimCost    = 2 << 20   // bytes that must be written to pay for a change of region
	maxCredit    = 64 << 20
	maxClaimFail = 4 // each failure quadruples claimAfter
)

// Footprint is the part of a shared file that this host uses, and whether claiming it pays.
type Footprint struct {
	ranges   []caps.Range
	credit   int64 // bytes written, less the cost of changes
	failures uint8
	claiming bool
}

// add reports whether r is apart from all earlier ranges. Beyond caps.MaxRanges it starts over.
func (p *Footprint) add(r extent.Range) (apart bool) {
	i := 0
	for i < len(p.ranges) && p.ranges[i].End+claimGap < r.Off {
		i++
	}
	j := i
	for ; j < len(p.ranges) && p.ranges[j].Off <= r.End+claimGap; j++ {
		r = extent.Between(min(r.Off, p.ranges[j].Off), max(r.End, p.ranges[j].End))
	}
	if apart = i == j && len(p.ranges) > 0; apart && len(p.ranges) == caps.MaxRanges {
		i, j = 0, len(p.ranges)
	}
	p.ranges = slices.Replace(p.ranges, i, j, caps.Range{Off: r.Off, End: r.End})
	return apart
}

// pay ends the claim if too little was written for the cost.
func (p *Footprint) pay(cost int64) {
	if p.credit -= cost; p.credit >= 0 {
		return
	}
	if p.claiming {
		p.failures = min(p.failures+1, maxClaimFail)
	}
	p.credit, p.claiming = 0, false
}

// Wrote adds a write, and reports whether the claim begins with it.
func (p *Footprint) Wrote(r extent.Range) bool {
	p.credit = min(p.credit+int64(r.Len()), maxCredit)
	if p.add(r) {
		p.pay(claimCost)
	}
	begins := !p.claiming && p.credit >= claimAfter<<(2*p.failures)
	p.claiming = p.claiming || begins
	return begins
}

// Missed extends or ends the claim for I/O outside the region. It reports whether that changed it.
func (p *Footprint) Missed(r extent.Range) bool {
	switch {
	case p == nil || !p.claiming || (&caps.Region{Ranges: p.ranges}).Covers(r.Off, r.End):
		return false
	case r == extent.Whole || r.Len() == 0:
		p.pay(maxCredit + 1)
	default:
		p.add(r)
		p.pay(claimCost)
	}
	return true
}

// WroteShared adds a write beside other hosts to the footprint, and reports whether a claim begins.
func (u *Use) WroteShared(r extent.Range) bool {
	if u.footprint == nil {
		u.footprint = &Footprint{}
	}
	return u.footprint.Wrote(r)
}

// MissedRegion records I/O outside the cap's region, and reports whether that has changed the claim.
func (u *Use) MissedRegion(r extent.Range) bool { return u.footprint.Missed(r) }

// Claim returns the claim for a cap update. A host that has stopped writing forgets its footprint.
func (u *Use) Claim(wanted caps.Bits) *caps.Region {
	if !wanted.Has(caps.FileWr) {
		u.footprint = nil
	}
	if p := u.footprint; p != nil && p.claiming {
		return &caps.Region{Ranges: slices.Clone(p.ranges)}
	}
	return nil
}
