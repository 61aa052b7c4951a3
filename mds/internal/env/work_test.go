package env

import "testing"

func TestTurnEndsAndAsksForAnotherStep(t *testing.T) {
	var e Env
	e.Work(MaxStepWork) // earlier jobs do not shorten the turn
	done := 0
	for turn := e.Turn(); turn.Next(); done++ {
		e.Work(3)
	}
	if done != TurnWork/4 || e.StepWork() != MaxStepWork+TurnWork || e.Timers.Next() == 0 {
		t.Errorf("%d items, %d units, next tick %d", done, e.StepWork(), e.Timers.Next())
	}
	e.BeginStep()
	if e.StepWork() != 0 {
		t.Errorf("a step begins with %d units", e.StepWork())
	}
}

func TestJobsTakeTurnsAndNewOnesWaitInALongStep(t *testing.T) {
	var e Env
	var visited [10]int
	for i := range visited {
		e.Do(Each(make([]bool, 3*TurnWork), func(bool) { visited[i]++ }, nil))
	}
	if e.StepWork() != eagerWork || visited[0] != TurnWork || visited[9] != 0 {
		t.Fatalf("the first step did %d units: %v", e.StepWork(), visited)
	}
	for e.Jobs() > 0 {
		e.BeginStep()
		e.RunJobs()
		if e.StepWork() > TurnWork || visited[0] > visited[9]+2*TurnWork {
			t.Fatalf("a tick did %d units: %v", e.StepWork(), visited)
		}
	}
	if visited[0] != 3*TurnWork || visited[9] != 3*TurnWork {
		t.Errorf("visited %v", visited)
	}
}
