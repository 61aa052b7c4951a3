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
	if e.BeginStep(); e.StepWork() != 0 {
		t.Errorf("a step begins with %d units", e.StepWork())
	}
}
