package newdirs

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

const scratch wire.Ino = 100

// busy returns the policy of rank 0, in whose scratch directory one client has started.
func busy(loads ...float64) *Policy {
	p := New(0)
	p.SetLoads(loads)
	p.Choose(1e6, scratch)
	return p
}

// startJobs counts by rank where the directories of some clients go.
func startJobs(p *Policy, first, count uint64) string {
	got := map[wire.Rank]int{}
	for client := range count {
		got[p.Choose(first+client, scratch)]++
	}
	return fmt.Sprint(got)
}

func TestJobsGoWhereThereIsTime(t *testing.T) {
	for want, loads := range map[string][]float64{
		"map[0:12]":            nil,
		"map[0:3 1:3 2:3 3:3]": {1, 1, 1, 1},
		"map[0:2 1:4 2:2 3:4]": {1, 0, 1, 0},
	} {
		if got := startJobs(busy(loads...), 0, 12); got != want {
			t.Errorf("loads %v: %s, want %s", loads, got, want)
		}
	}
}

func TestOldLoadsPlaceNothing(t *testing.T) {
	p := busy(1, 0)
	for range loadsValid {
		p.Tick(0)
	}
	if got := startJobs(p, 0, 2); got != "map[0:2]" {
		t.Errorf("placed %s", got)
	}
}

func TestWhatOneClientFillsAloneStays(t *testing.T) {
	p := busy(1, 0)
	for range 10 {
		if to := p.Choose(1, scratch+1); to != 0 {
			t.Fatalf("it goes to rank %d", to)
		}
	}
}

func TestABurstStaysTogetherAndAStreamStaysHere(t *testing.T) {
	p := busy(1, 0, 0)
	var got []wire.Rank
	for _, starts := range []int{3, 1, 1, 1, 0, 0, 1} {
		for range starts {
			got = append(got, p.Choose(1, scratch))
		}
		p.Tick(0)
		p.SetLoads([]float64{1, 0, 0})
	}
	if fmt.Sprint(got) != "[1 1 1 1 0 0 2]" {
		t.Errorf("ranks %v", got)
	}
}

func TestRequestsPayForPlacements(t *testing.T) {
	p := busy(1, 0)
	if got := startJobs(p, 0, 1000); got != fmt.Sprintf("map[0:%d 1:%d]", 1000-maxSaved, maxSaved) {
		t.Errorf("at first %s", got)
	}
	p.Tick(10 * price)
	if got := startJobs(p, 1000, 100); got != "map[0:90 1:10]" {
		t.Errorf("then %s", got)
	}
}

func TestARankThatFailedOrLeftGetsNothing(t *testing.T) {
	p := busy(1, 0, 0)
	p.Failed(p.Choose(1, scratch))
	if got := startJobs(p, 1, 3); got != "map[0:1 2:2]" {
		t.Errorf("after a failure of rank 1: %s", got)
	}
	p.SetLoads([]float64{0, 1})
	if to := p.Choose(2, scratch); to != 0 {
		t.Errorf("after rank 2 has left: rank %d", to)
	}
}
