package locker

import "testing"

func TestGoalAgreesWithTheWholePolicy(t *testing.T) {
	for _, typ := range []Type{IAuth, IFile, INest, IDft, IVersion} {
		for s, row := range types[typ].table.Rows {
			l := Lock{typ: typ, state: State(s)}
			for c := cond(0); row.Steady && c < 1<<len(condNames); c++ {
				if got, want := l.goal(c), decide(policyByType[typ], l.state, c); got != want {
					t.Fatalf("%v in %s with conditions %#x goes to %d, want %d", typ, row.Name, c, got, want)
				}
			}
		}
	}
}

func TestRestfulStatesAreLeftOnlyWhenWanted(t *testing.T) {
	found := 0
	for typ := range numTypes {
		for s, rests := range restful[typ] {
			for c := cond(0); rests && c < 1<<len(condNames); c++ {
				if c&(demands|wantX|wantW|isScatter) == 0 && decide(policyByType[typ], State(s), c) != State(s) {
					t.Fatalf("%v leaves state %d with conditions %#x", typ, s, c)
				}
				found++
			}
		}
	}
	if found == 0 {
		t.Error("no state is restful")
	}
}
