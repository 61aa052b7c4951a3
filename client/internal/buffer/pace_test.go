package buffer

import (
	"testing"
	"time"
)

// stream writes 1 MiB at a time to a link that stores four objects of 4 MiB at once. It returns the
// longest write of the second half, and the share of the link's rate that this half has reached.
func stream(b *Budget, perMiB, latency time.Duration) (longest time.Duration, share float64) {
	const mib, flightMiB, writes = 1 << 20, 16, 8000
	type flight struct {
		Departure
		lands int64
	}
	var flights []flight
	var now, linkFree, half int64
	advance := func(to int64) {
		for now = to; len(flights) > 0 && flights[0].lands <= now; flights = flights[1:] {
			b.Arrive(flights[0].Departure, flightMiB*mib, flights[0].lands)
			b.Add(Usage{Bytes: -flightMiB * mib, Flying: -flightMiB * mib})
		}
	}
	for i := 1; i <= writes; i++ {
		began := now
		for b.used.Bytes+mib > b.Limit() {
			advance(flights[0].lands)
		}
		b.Add(Usage{Bytes: mib})
		if i%flightMiB == 0 {
			linkFree = max(linkFree, now) + int64(flightMiB*perMiB)
			b.Add(Usage{Flying: flightMiB * mib})
			flights = append(flights, flight{b.Depart(now), linkFree + int64(latency)})
		}
		advance(now + int64(b.Pause(mib, now)))
		longest = max(longest, time.Duration(now-began))
		if i == writes/2 {
			longest, half = 0, now
		}
	}
	return longest, float64(writes/2*perMiB) / float64(now-half)
}

func TestWritersAreSlowedSmoothly(t *testing.T) {
	const perMiB = 5 * time.Millisecond
	if longest, share := stream(&Budget{Max: 64 << 20}, perMiB, 0); longest > 2*perMiB || share < 0.95 {
		t.Errorf("the longest write takes %v, at %.2f of the link's rate", longest, share)
	}
}

func TestTheLimitGrowsToFillALongLink(t *testing.T) {
	const perMiB, latency = 100 * time.Microsecond, 20 * time.Millisecond
	fixed, growing := &Budget{Max: 64 << 20}, &Budget{Max: 64 << 20, Ceiling: 512 << 20}
	stream(fixed, perMiB, latency)
	if fixed.Limit() != fixed.Max {
		t.Errorf("a limit that was set has become %d", fixed.Limit())
	}
	if _, share := stream(growing, perMiB, latency); share < 0.9 || growing.Limit() > growing.Ceiling {
		t.Errorf("%.2f of the link's rate, with a limit of %d", share, growing.Limit())
	}
}
