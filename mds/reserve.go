package mds

import (
	"math"

	"github.com/capstan-fs/capstan/clustermap"
)

// On a full volume the journals of all ranks live in the 2 % of each OSD that file data cannot take.
// Deletions write to the journal too, so a rank keeps its journal short there, and refuses requests
// that add metadata.
const (
	lowSpaceRefusalNs  = 1e9  // by then the map's flag says whether the volume is full
	lowSpaceTrimmingNs = 30e9 // trimming may end the shortage for a moment only
	lowSpaceSegments   = 2
	minSegmentBytes    = 64 << 10
)

// reserveState is what a rank knows of the OSDs' reserve.
type reserveState struct {
	refuseUntil, trimUntil int64
	segmentBytes           int // while space is low
}

// journaled takes in what the OSDs said with a journal write. That comes sooner than the map's flag.
func (s *reserveState) journaled(lowSpace bool, now int64) {
	s.refuseUntil = 0
	if lowSpace {
		s.refuseUntil, s.trimUntil = now+lowSpaceRefusalNs, now+lowSpaceTrimmingNs
	}
}

// resize lets eight segments of each rank fit into 1 % of the smallest OSD.
func (s *reserveState) resize(m *clustermap.OSDMap, fs *clustermap.FSMap) {
	if m == nil || fs == nil {
		return
	}
	smallest := uint64(math.MaxUint64)
	for _, o := range m.OSDs {
		if o.In && o.Total > 0 {
			smallest = min(smallest, o.Total)
		}
	}
	s.segmentBytes = int(min(smallest/100/8/uint64(max(fs.MaxRanks, 1)), math.MaxInt32))
}

// full reports whether the OSDs keep their last space for deletions: nothing new is made then.
func (r *Rank) full() bool {
	return r.env.OSDMap != nil && r.env.OSDMap.Full || r.env.Now < r.reserve.refuseUntil
}

// spaceLow reports whether the journal has to fit into the reserve. On small OSDs that begins when
// they are nearly full, because one burst of an ordinary journal would use the reserve up.
func (r *Rank) spaceLow() bool {
	small := r.reserve.segmentBytes < r.cfg.SegmentBytes
	return r.full() || r.env.Now < r.reserve.trimUntil || small && r.env.OSDMap != nil && r.env.OSDMap.NearFull
}

func (r *Rank) maxSegments() int {
	if r.spaceLow() {
		return min(r.cfg.MaxSegments, lowSpaceSegments)
	}
	return r.cfg.MaxSegments
}
