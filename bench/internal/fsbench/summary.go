package fsbench

import (
	"cmp"
	"slices"
)

// Summary holds the medians of a workload's rounds on one peer.
type Summary struct {
	Rate      float64 // operations a second, or MB for sequential I/O
	CPUMicros float64 // for each of them
	P99Micros float64 // of one call
	Space     float64 // that data takes on the servers, as a multiple of its size
	Spread    float64 // the highest rate of a round, divided by the lowest
	// Fault is "error" if a round failed, and "incoherent" if one mount missed the other's changes.
	// The figures are then zero.
	Fault string
}

// Summarize reads the results that Compare keeps for one peer, and returns them by workload.
func Summarize(file string) (map[string]Summary, error) {
	p, err := loadPeer("peer=" + file)
	if err != nil {
		return nil, err
	}
	summaries := map[string]Summary{}
	for name, rs := range p.runs {
		summaries[name] = rs.summary()
	}
	return summaries, nil
}

func (rs runs) summary() Summary {
	byRate := func(a, b result) int { return cmp.Compare(a.Rate, b.Rate) }
	slowest := slices.MinFunc(rs, byRate)
	switch {
	case rs.failed() || slowest.Rate == 0:
		return Summary{Fault: "error"}
	case rs.incoherent():
		return Summary{Fault: "incoherent"}
	}
	return Summary{
		Rate:      rs.median(rateMetric),
		CPUMicros: rs.median(cpuMetric),
		P99Micros: rs.median(p99Metric),
		Space:     rs.median(spaceMetric),
		Spread:    slices.MaxFunc(rs, byRate).Rate / slowest.Rate,
	}
}
