package balancer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

const threeIdle = "\n1 0\n2 0\n3 0"

func children(parent string, count int, each float64) (text string) {
	for i := range count {
		text += fmt.Sprintf(" %s/%d=%g,own", parent, i, each)
	}
	return text
}

func TestAJobThatStartsOnAnIdleClusterIsDividedEvenly(t *testing.T) {
	b := New(Config{})
	play(t, b, 0, 5, "0 0"+threeIdle)
	got := map[wire.Rank]int{}
	for i, load := range []float64{0.5, 0.75, 0.875} {
		for _, m := range play(t, b, 5+i, 1, fmt.Sprintf("0 %g /job=%[1]g", load)+children("/job", 12, load/12)+threeIdle) {
			got[m.To]++
		}
	}
	if fmt.Sprint(got) != "map[1:3 2:3 3:3]" {
		t.Errorf("directories by rank: %v", got)
	}
}

func TestVeryManySmallDirectoriesGoWithFragmentsOrInSeveralPlans(t *testing.T) {
	inParent := "0 1 /job=1,writers" + children("/job", 127, 0.001) + threeIdle
	if got := short(play(t, New(Config{Spread: 8}), 0, looks, inParent)); got != "/job>[0 1 2 3]" {
		t.Errorf("in one directory: %s", got)
	}
	inRoot := "0 1" + children("", 127, 0.001) + threeIdle
	if got := play(t, New(Config{Spread: 8}), 0, looks, inRoot); len(got) != 127 {
		t.Errorf("in the root: %d moves", len(got))
	}
	beside := "0 1 /hot=.99,own" + children("", 100, 0.0001) + threeIdle
	if got := play(t, New(Config{Spread: 8}), 0, looks, beside); len(got) != 0 {
		t.Errorf("beside one that has all the load: %d moves", len(got))
	}
}

func TestALoadMustLastLongerTheLessItsMovePays(t *testing.T) {
	for load, needed := range map[string]int{
		"0 1 /a=.5,read /b=.5,read\n1 0":           55,
		"0 1 /a=.5,read,9000 /b=.5,read,9000\n1 0": 600,
		"0 1 /a=.5,4000000 /b=.5,4000000\n1 0":     8,
	} {
		b := New(Config{})
		early := play(t, b, 0, needed-1, load)
		if due := play(t, b, needed-1, 1, load); len(early) != 0 || len(due) != 1 {
			t.Errorf("%s: moved %q before look %d, and %q in it", load, short(early), needed, short(due))
		}
	}
}

func TestManyDirectoriesThatTakeTurnsGoWithFragments(t *testing.T) {
	b := New(Config{Spread: 8})
	var moves []Move
	for look := range looks {
		load := "0 1 /job=1,writers" + children("/job", 64, 0.001)
		for i := range 20 {
			load += fmt.Sprintf(" /job/%d-%d=.04,own", look, i)
		}
		moves = play(t, b, look, 1, load+threeIdle)
	}
	if got := short(moves); got != "/job>[0 1 2 3]" {
		t.Errorf("moved %q", got)
	}
}

func TestDirectoriesThatExchangeFilesMoveOnlyTogether(t *testing.T) {
	const load = "0 1 /mail=.5 /mail/tmp=.25,entangled /mail/new=.25,entangled /other=.5,pinned" + threeIdle
	if got := short(play(t, New(Config{}), 0, looks, load)); got != "/mail>1" {
		t.Errorf("moved %q", got)
	}
}

func TestARankThatMissesItsCacheGivesWhatFitsElsewhere(t *testing.T) {
	const load = "0 .04 /a=.01,90000 /b=.01,20000 /c=.01,20000 /d=.01,20000\n1 0\n2 0\n3 .01 /e=.01,25000"
	for missing, want := range map[bool]string{true: "/b>1 /c>2", false: ""} {
		b := New(Config{})
		var moves []Move
		for look := range int64(missingLooks) {
			ranks := report(t, load)
			for i := range ranks {
				ranks[i].Capacity = 30_000
			}
			ranks[0].Missing = missing
			moves = append(moves, b.Look(Time{Mono: look * 10e9}, ranks, "")...)
		}
		if said := b.State().Said; short(moves) != want || strings.Contains(said, "misses its cache") != missing {
			t.Errorf("moved %q, want %q: %s", short(moves), want, said)
		}
	}
}

func TestAfterAWastedMoveTheNextJobMustLastLonger(t *testing.T) {
	b := New(Config{})
	for _, m := range play(t, b, 0, looks, "0 1 /p=1 /p/a=.5 /p/b=.5\n1 0") {
		b.Ended(20e9, m.Ino, "")
	}
	const next = "0 1 /p=1 /p/c=.5 /p/d=.5\n1 0"
	early := play(t, b, looks, waryLooks-1, next)
	if due := play(t, b, looks+waryLooks-1, 1, next); len(early) != 0 || len(due) != 1 {
		t.Errorf("moved %q early, and %q in time", short(early), short(due))
	}
}

func TestAJobThatEndsWhileItsPlanIsMeasuredIsNotTakenBack(t *testing.T) {
	b := New(Config{})
	for _, m := range play(t, b, 0, looks, "0 1 /a=.5 /b=.5\n1 0") {
		b.Ended(20e9, m.Ino, "")
	}
	for i, load := range []float64{0.8, 1, 0.5, 0.25} {
		if moves := play(t, b, looks+i, 1, fmt.Sprintf("0 %g /b=%[1]g\n1 %[1]g /a=%[1]g", load)); len(moves) > 0 {
			t.Fatalf("moved %q: %s", short(moves), moves[0].Why)
		}
	}
	if outcome := b.State().History[0].Outcome; !strings.Contains(outcome, "too little to do") {
		t.Errorf("the outcome is %q", outcome)
	}
}

func TestTheOnlyJobOfARankDoesNotMoveWhole(t *testing.T) {
	for _, load := range []string{"0 .79 /jobs=.6\n1 0", "0 1 /scan=.61,read\n1 0"} {
		if moves := play(t, New(Config{}), 0, 600, load); len(moves) > 0 {
			t.Errorf("%s: moved %q", load, short(moves))
		}
	}
}

func TestReadsMustLastAgainAfterAFailedMove(t *testing.T) {
	const load = "0 1 /a=.5,read /b=.5,pinned\n1 0"
	b := New(Config{})
	needed := readLooks(100)
	b.Ended(int64(needed)*10e9, play(t, b, 0, needed, load)[0].Ino, "it has taken too long")
	early := play(t, b, needed, needed-1, load)
	if due := play(t, b, 2*needed-1, 1, load); len(early) != 0 || len(due) != 1 {
		t.Errorf("moved %q early, and %q in time", short(early), short(due))
	}
}

func TestAnUnevenLightLoadMovesForTheCacheAndAnEndedOneStays(t *testing.T) {
	b := New(Config{})
	var moves []Move
	for look, uneven := range [missingLooks]float64{.02, .01, .005, .02, .01} {
		ended := .016 / float64(int(1)<<look)
		ranks := report(t, fmt.Sprintf("0 .06 /a=.03,90000 /ended=%g,20000 /uneven=%g,20000\n1 0\n2 0", ended, uneven))
		for i := range ranks {
			ranks[i].Capacity = 30_000
		}
		ranks[0].Missing = true
		moves = append(moves, b.Look(Time{Mono: int64(look) * 10e9}, ranks, "")...)
	}
	if got := short(moves); got != "/uneven>1" {
		t.Errorf("moved %q", got)
	}
}

func TestASmallPlanDoesNotHoldUpTheBusiestRank(t *testing.T) {
	if moves := play(t, New(Config{}), 0, looks, "0 1 /job=1,read\n1 .4 /a=.2 /b=.2\n2 0"); len(moves) > 0 {
		t.Errorf("moved %q", short(moves))
	}
}
