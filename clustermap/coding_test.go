package clustermap

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// codedMap has a host for each element of disks, and pool 2 with the profile.
func codedMap(t *testing.T, k, m int, disks ...int) *OSDMap {
	t.Helper()
	om := (&OSDMap{Epoch: 1}).Clone()
	for host, n := range disks {
		for range n {
			id := wire.OSDID(len(om.OSDs))
			om.OSDs[id] = OSD{ID: id, Up: true, In: true, Reweight: crush.One}
			var err error
			om.Crush, err = om.Crush.WithDevice(crush.Device{ID: int32(id), Weight: crush.One}, crush.Location{Root: "root", Host: fmt.Sprint("host", host)})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	om.Crush = om.Crush.WithRule(crush.Replicated("rule", "root", "", crush.Host))
	om.Pools[2] = Pool{ID: 2, Name: "data", Size: 3, MinSize: 2, PGNum: 64, Rule: "rule", Coding: Coding{K: k, M: m, Domain: crush.Host}}
	return om.Seal()
}

func TestShardsAreSpreadAsThinlyAsTheHostsAllow(t *testing.T) {
	for _, c := range []struct {
		k, m              int
		disks             []int
		places, perDomain int
	}{
		{2, 1, []int{4, 4, 4}, 3, 1},
		{4, 2, []int{2, 2, 2}, 6, 2},
		{4, 2, []int{3, 3, 3, 3, 3, 3}, 6, 1},
		{4, 2, []int{9, 9}, 4, 2},
		{4, 2, []int{9, 1, 1, 1}, 5, 2},
		{8, 3, []int{3, 3, 3, 2}, 11, 3},
	} {
		om := codedMap(t, c.k, c.m, c.disks...)
		layout := om.ShardLayout(2)
		if layout.Places != c.places || layout.PerDomain != c.perDomain {
			t.Errorf("%+v: %d places, %d on a host", c, layout.Places, layout.PerDomain)
		}
		for num := range uint32(64) {
			holders, onHost := om.Holders(wire.PGID{Pool: 2, Num: num}), map[int32]int{}
			for _, id := range holders {
				if onHost[layout.DomainOf(id)]++; onHost[layout.DomainOf(id)] > c.perDomain {
					t.Fatalf("%+v: the holders %v crowd a host", c, holders)
				}
			}
			if len(slices.Compact(slices.Sorted(slices.Values(holders)))) != c.places {
				t.Fatalf("%+v: the holders are %v", c, holders)
			}
		}
	}
}

func TestAnOSDThatGoesOutMovesOnlyItsOwnShards(t *testing.T) {
	before := codedMap(t, 4, 2, 3, 3, 3, 3, 3, 3, 3)
	after := before.Next()
	after.OSDs[4] = OSD{ID: 4, Reweight: crush.One}
	moved := 0
	for num := range uint32(64) {
		pg := wire.PGID{Pool: 2, Num: num}
		for _, id := range before.Holders(pg) {
			if slices.Contains(after.Holders(pg), id) == (id == 4) {
				t.Errorf("pg %v goes from %v to %v", pg, before.Holders(pg), after.Holders(pg))
			}
			if id == 4 {
				moved++
			}
		}
	}
	if moved == 0 {
		t.Error("osd.4 held nothing")
	}
}

func TestOlderPeersGetPoolsWithoutTheirCoding(t *testing.T) {
	coded := codedMap(t, 2, 1, 1, 1, 1)
	old := coded.Clone()
	plain := old.Pools[2]
	plain.Coding = Coding{}
	old.Epoch, old.Pools[2] = 0, plain
	for level, want := range map[wire.Level]Pool{wire.Level2: plain, wire.Level3: coded.Pools[2]} {
		if whole, err := DecodeOSDMap(coded.EncodeFor(level)); err != nil || whole.Pools[2] != want {
			t.Errorf("the map for level %d: %+v, %v", level, whole, err)
		}
		if next, err := old.ApplyDelta(coded.EncodeChanges(coded.ChangesSince(old), level)); err != nil || next.Pools[2] != want {
			t.Errorf("the delta for level %d: %+v, %v", level, next, err)
		}
	}
}
