package server

import "testing"

func TestSilenceAdmitsOnlyTheTermOfAMemberThatWasNotEstranged(t *testing.T) {
	for _, wasEstranged := range []bool{false, true} {
		answers := true
		terms := newForeignTerms(func(string) (bool, bool) { return wasEstranged && answers, answers })
		if terms.refuses("a") != wasEstranged {
			t.Errorf("an answer of estranged=%v is not obeyed", wasEstranged)
		}
		answers = false
		for n := 1; n <= unansweredGreetings; n++ {
			if got, want := terms.refuses("a"), wasEstranged || n < unansweredGreetings; got != want {
				t.Errorf("estranged=%v, silent %d times: the refusal is %v", wasEstranged, n, got)
			}
		}
	}
}
