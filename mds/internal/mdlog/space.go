package mdlog

import (
	"math"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/env"
)

const (
	lowSpaceRefusalNs  = 1e9  // by then the map's flag says whether the volume is full
	lowSpaceTrimmingNs = 30e9 // trimming may end the shortage for a moment only
	lowSpaceSegments   = 2
	minSegmentBytes    = 64 << 10
	unconfirmedStretch = 8
)

// Space fits the journal into the OSDs' reserve. On a full volume the journals of all ranks live in
// the 2 % of each OSD that file data cannot take. Deletions write to the journal too, so a rank keeps
// its journal short there, and refuses requests that add metadata.
type Space struct {
	env    *env.Env
	Normal Limits

	refuseUntil, trimUntil int64
	segmentBytes           int // while space is low
}

// noteSpace takes in what the OSDs said with a journal write. That comes sooner than the map's flag.
func (s *Space) noteSpace(lowSpace bool) {
	s.refuseUntil = 0
	if lowSpace {
		s.refuseUntil, s.trimUntil = s.env.Now+lowSpaceRefusalNs, s.env.Now+lowSpaceTrimmingNs
	}
}

// Resize lets eight segments of each rank fit into 1 % of the smallest OSD.
func (s *Space) Resize(m *clustermap.OSDMap, fs *clustermap.FSMap) {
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

// Full reports whether the OSDs keep their last space for deletions.
func (s *Space) Full() bool {
	return s.env.OSDMap != nil && s.env.OSDMap.Full || s.env.Now < s.refuseUntil
}

// stretch is the factor by which the journal may outgrow its limits. While the metadata is unconfirmed, an expiry
// would overwrite directories and delete entries that a newer copy of the journal needs.
func (s *Space) stretch() int {
	if _, unconfirmed := s.env.AwaitedOSD(); unconfirmed {
		return unconfirmedStretch
	}
	return 1
}

// Limits returns the current limits. On small OSDs they shrink as soon as those are nearly full,
// because one burst of an ordinary journal would use the reserve up.
func (s *Space) Limits() Limits {
	tight := s.segmentBytes < s.Normal.SegmentBytes && s.env.OSDMap != nil && s.env.OSDMap.NearFull
	if !tight && !s.Full() && s.env.Now >= s.trimUntil {
		return Limits{SegmentBytes: s.Normal.SegmentBytes, Segments: s.Normal.Segments * s.stretch()}
	}
	return Limits{SegmentBytes: min(s.Normal.SegmentBytes, max(s.segmentBytes, minSegmentBytes)),
		Segments: min(s.Normal.Segments, lowSpaceSegments), SpaceLow: true}
}
