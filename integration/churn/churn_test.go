package churn

import (
	"fmt"
	"os"
	"testing"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

func TestMain(m *testing.M) { site.Main(m) }

// TestChurn runs $SEEDS seeds from $CAPSTAN_SEED on, each on a cluster of its own.
func TestChurn(t *testing.T) {
	if os.Getenv("CAPSTAN_CHURN") == "" {
		t.Skip("make churn")
	}
	first, count := seeds.First(t), uint64(site.Number(t, "SEEDS", 1))
	var seedsThatMet tally
	t.Cleanup(func() { t.Logf("known failures, by the number of seeds that met them: %v", &seedsThatMet) })
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("seed %d failed; to repeat: make churn SEED=%d COMPRESS=%s", seed, seed, os.Getenv("COMPRESS"))
				}
			})
			for _, name := range run(t, seed) {
				seedsThatMet.add(name)
			}
		})
	}
}
