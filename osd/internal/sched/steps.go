package sched

const (
	// Background writes have sizes from minStepBytes on, each twice the one before.
	minStepBytes = 64 << 10
	stepSizes    = 5
	// A size is judged by the quickest of stepSamples writes. All are measured anew after stepMemory.
	stepSamples = 3
	stepMemory  = 4096
	// worthHalving is the share of a step's time that one of half the size may take.
	worthHalving = 0.65
)

// steps chooses the size of background writes while clients are active. A client's commit waits for
// the write ahead of it, so that should be short. But once most of its time goes into the seek and the
// sync, a smaller one would only waste the disk. So a hard disk gets large steps.
type steps struct {
	sizes [stepSizes]struct {
		samples  int
		quickest int64
	}
	total int
}

// bytes is the size of a step in which to write so many bytes in all. It tries sizes from the smallest
// up, so that clients never wait for one that is far too large.
func (s *steps) bytes(all int) int {
	for k := range stepSizes - 1 {
		this, double := s.sizes[k], s.sizes[k+1]
		tooSlow := double.samples >= stepSamples && float64(this.quickest) <= worthHalving*float64(double.quickest)
		if this.samples < stepSamples || tooSlow || all < minStepBytes<<(k+1) {
			return minStepBytes << k
		}
	}
	return minStepBytes << (stepSizes - 1)
}

// wrote takes the time of a write, if it has one of the sizes.
func (s *steps) wrote(bytes int, tookNs int64) {
	if s.total++; s.total > stepMemory {
		*s = steps{}
	}
	for k := range s.sizes {
		size := &s.sizes[k]
		if bytes != minStepBytes<<k {
			continue
		}
		if size.samples == 0 || tookNs < size.quickest {
			size.quickest = tookNs
		}
		size.samples++
		return
	}
}
