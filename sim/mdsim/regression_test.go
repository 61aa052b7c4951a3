package mdsim

import "testing"

func TestFragmentsAreDissolvedInAFullCache(t *testing.T) {
	if err := Run(Options{Seed: 7313846}); err != nil {
		t.Error(err)
	}
}
