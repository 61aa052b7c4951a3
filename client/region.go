package client

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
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

// footprint is the part of a shared file that this host uses, and whether claiming it pays.
type footprint struct {
	ranges   []caps.Range
	credit   int64 // bytes written, less the cost of changes
	failures uint8
	claiming bool
}

// add reports whether r is apart from all earlier ranges. Beyond caps.MaxRanges it starts over.
func (p *footprint) add(r byteRange) (apart bool) {
	i := 0
	for i < len(p.ranges) && p.ranges[i].End+claimGap < r.off {
		i++
	}
	j := i
	for ; j < len(p.ranges) && p.ranges[j].Off <= r.end+claimGap; j++ {
		r = byteRange{min(r.off, p.ranges[j].Off), max(r.end, p.ranges[j].End)}
	}
	apart = i == j && len(p.ranges) > 0
	if apart && len(p.ranges) == caps.MaxRanges {
		i, j = 0, len(p.ranges)
	}
	p.ranges = slices.Replace(p.ranges, i, j, caps.Range{Off: r.off, End: r.end})
	return apart
}

// pay ends the claim if too little was written for the cost.
func (p *footprint) pay(cost int64) {
	if p.credit -= cost; p.credit >= 0 {
		return
	}
	if p.claiming {
		p.failures = min(p.failures+1, maxClaimFail)
	}
	p.credit, p.claiming = 0, false
}

// wrote reports whether the claim begins with this write.
func (p *footprint) wrote(r byteRange) bool {
	p.credit = min(p.credit+int64(r.end-r.off), maxCredit)
	if p.add(r) {
		p.pay(claimCost)
	}
	begins := !p.claiming && p.credit >= claimAfter<<(2*p.failures)
	p.claiming = p.claiming || begins
	return begins
}

// missed extends or ends the claim for I/O outside the region. It reports whether that changed it.
func (p *footprint) missed(r byteRange) bool {
	switch {
	case p == nil || !p.claiming || (&caps.Region{Ranges: p.ranges}).Covers(r.off, r.end):
		return false
	case r == wholeFile || r.off == r.end:
		p.pay(maxCredit + 1)
	default:
		p.add(r)
		p.pay(claimCost)
	}
	return true
}

// noteFootprint follows the admission of a write.
func (c *Client) noteFootprint(f *File, r byteRange) {
	in := f.in
	if f.lazy || in.cap.issued.Has(caps.FileBuffer) || c.cfg.DirtyMax <= 0 {
		return
	}
	if in.footprint == nil {
		in.footprint = &footprint{}
	}
	if in.footprint.wrote(r) {
		in.lastWr = c.now()
		c.update(in, 0)
	}
}

// claim returns the claim for a cap update. A host that has stopped writing forgets its footprint.
func (in *Inode) claim(wanted caps.Bits) *caps.Region {
	if !wanted.Has(caps.FileWr) {
		in.footprint = nil
	}
	if p := in.footprint; p != nil && p.claiming {
		return &caps.Region{Ranges: slices.Clone(p.ranges)}
	}
	return nil
}

// inRegion reports whether Fr and Fw, if they are held, apply to r.
func (in *Inode) inRegion(r byteRange) bool {
	return in.cap.implemented&(caps.FileRd|caps.FileWr) == 0 || in.cap.region.Covers(r.off, r.end)
}

// applyRegion takes the region from a message that grants or leaves Fr or Fw.
func (c *Client) applyRegion(in *Inode, m *wire.Cap) {
	if m.Pending&(caps.FileRd|caps.FileWr) == 0 {
		return
	}
	if in.cap.region != nil && m.Region == nil {
		c.flushData(in) // there is any only after a failover to a rank without regions
	}
	in.cap.region = m.Region
}

// waitsForRegion reports whether I/O, which may hold a page, may be waiting for another region.
func (in *Inode) waitsForRegion() bool {
	return !in.inRegion(wholeFile) && in.parked+in.parkedRd > 0
}
