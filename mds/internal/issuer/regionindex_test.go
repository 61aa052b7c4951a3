package issuer

import (
	"maps"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

func TestRegionIndexAgreesWithAllPairs(t *testing.T) {
	rng := seeds.Rand(t)
	draw := func() *caps.Region {
		region, end := &caps.Region{}, uint64(0)
		for range 1 + rng.IntN(3) {
			off := end + rng.Uint64N(30)
			end = off + 1 + rng.Uint64N(4)
			region.Ranges = append(region.Ranges, caps.Range{Off: off, End: end})
		}
		return region
	}
	x, disjoint := newRegionIndex(), 0
	for range 5000 {
		if client := 1 + rng.Uint64N(6); rng.IntN(3) == 0 {
			x.set(client, nil)
		} else {
			x.set(client, draw())
		}
		clients := slices.Sorted(maps.Keys(x.regions))
		var claims []*caps.Region
		for _, client := range clients {
			claims = append(claims, x.regions[client])
		}
		want := caps.Divide(claims)
		if (want == nil) != (x.overlaps > 0) {
			t.Fatalf("%v have %d overlaps", claims, x.overlaps)
		}
		for i, region := range want {
			disjoint++
			if got := x.extended(clients[i]); !slices.Equal(got.Ranges, region.Ranges) {
				t.Fatalf("%v among %v extends to %v, want %v", claims[i], claims, got, region)
			}
			other := draw()
			if slices.ContainsFunc(x.nearest(other), other.Conflicts) != slices.ContainsFunc(claims, other.Conflicts) {
				t.Fatalf("of %v, the nearest to %v are %v", claims, other, x.nearest(other))
			}
		}
	}
	if disjoint < 1000 {
		t.Errorf("only %d regions were compared", disjoint)
	}
}
