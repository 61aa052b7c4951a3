package mdsim

import "testing"

func TestFragmentsAreDissolvedInAFullCache(t *testing.T) {
	if err := Run(Options{Seed: 7313846}); err != nil {
		t.Error(err)
	}
}

// In the first seed the open is still listed as waiting. In the second it has a range, but no Fw.
func TestOpenOfAStaleSessionDoesNotBlockAnExport(t *testing.T) {
	for _, seed := range []uint64{8820138, 8820536} {
		if err := Run(Options{Seed: seed, Class: regionsClass.name}); err != nil {
			t.Error(err)
		}
	}
}
