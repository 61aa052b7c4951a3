package mdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

func TestRegionsExclude(t *testing.T) {
	from := seeds.First(t)
	for i := range number(t, "CAPSTAN_SIM_SEEDS", 60) {
		if err := Run(Options{Seed: uint64(from + i), Class: regionsClass.name}); err != nil {
			t.Errorf("seed %d: %v", from+i, err)
		}
	}
}
