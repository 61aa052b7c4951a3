package testkit

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// scripted is a supervisor whose deadline passes when the test says so.
type scripted struct {
	over   bool
	report string
}

func (s *scripted) Deadline(testing.TB) (time.Time, bool) { return started, s.over }

func (s *scripted) GiveUp(_ testing.TB, format string, args ...any) {
	s.report = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestAwaitEndsAtTheFirstSuccess(t *testing.T) {
	checks := 0
	Await(t, "the third check", func() bool {
		checks++
		return checks >= 3
	})
	if checks != 3 {
		t.Errorf("%d checks", checks)
	}
}

func TestAwaitReportsTheLastErrorAtTheDeadline(t *testing.T) {
	s := &scripted{}
	defer Supervise(supervisor)
	Supervise(s)
	var test sync.WaitGroup
	test.Go(func() {
		checks := 0
		Await(t, "a leader", func() error {
			checks++
			s.over = checks == 3
			return fmt.Errorf("none in term %d", checks)
		})
	})
	test.Wait()
	if want := `"a leader": none in term 3`; !strings.Contains(s.report, want) {
		t.Errorf("the report is %q, want %q", s.report, want)
	}
}

func TestWaitsEndShortlyBeforeTheRun(t *testing.T) {
	deadline, limited := t.Deadline()
	ofRun := time.Until(deadline)
	if left := TimeLeft(t); left <= 0 || limited && left >= ofRun {
		t.Errorf("waits have %v, and the run has %v", left, ofRun)
	}
}
