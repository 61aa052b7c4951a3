package jobfile

import (
	"strings"
	"testing"
)

func TestAValueHasALimitOnItsLines(t *testing.T) {
	rules := Rules{Settings: []string{"FLAGS"}}
	ofLines := func(n int) string { return `FLAGS="` + strings.Repeat("\n", n-1) + `"` }
	if err := rules.check(ofLines(maxValueLines)); err != nil {
		t.Error(err)
	}
	if err := rules.check(ofLines(maxValueLines + 1)); err == nil || !strings.Contains(err.Error(), "more than 1000 lines") {
		t.Errorf("a longer value: %v", err)
	}
}
