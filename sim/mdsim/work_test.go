package mdsim

import (
	"strings"
	"testing"
)

func TestLongStepFailsARun(t *testing.T) {
	if err := Run(Options{Seed: 1, MaxWork: 20}); err == nil || !strings.Contains(err.Error(), "units of work") {
		t.Errorf("with a bound of little more than a request: %v", err)
	}
}
