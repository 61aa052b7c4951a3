package repair

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
)

// sampler chooses objects in proportion to their size, in one pass and with bounded memory. This is
// priority sampling: each object has its size divided by a random number up to 1, and the highest
// stay. The number is a hash of the name, so the same pool gives the same sample.
type sampler struct {
	limit int
	kept  []sampledObject
}

type sampledObject struct {
	name           string
	size, priority float64
	standsFor      float64 // so many objects like it
}

func (s *sampler) offer(name string, size uint64) {
	if size == 0 {
		return
	}
	hash := sha256.Sum256([]byte(name))
	uniform := (float64(binary.BigEndian.Uint32(hash[:])) + 1) / (1 << 32)
	s.kept = append(s.kept, sampledObject{name: name, size: float64(size), priority: float64(size) / uniform})
	if len(s.kept) > 2*s.limit+1 {
		s.trim()
	}
}

// trim keeps one more than the limit, which sets the threshold.
func (s *sampler) trim() {
	slices.SortFunc(s.kept, func(a, b sampledObject) int { return cmp.Compare(b.priority, a.priority) })
	s.kept = s.kept[:min(len(s.kept), s.limit+1)]
}

// result has all objects if there are no more than the limit.
func (s *sampler) result() []sampledObject {
	s.trim()
	chosen, threshold := s.kept, 0.0
	if len(chosen) > s.limit {
		chosen, threshold = chosen[:s.limit], chosen[s.limit].priority
	}
	for i := range chosen {
		chosen[i].standsFor = max(1, threshold/chosen[i].size)
	}
	return chosen
}
