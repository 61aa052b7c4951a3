package churn

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
)

func TestMain(m *testing.M) { site.Main(m) }

// TestChurn runs $SEEDS seeds from $SEED on, each on a cluster of its own.
func TestChurn(t *testing.T) {
	if os.Getenv("CAPSTAN_CHURN") == "" {
		t.Skip("make churn")
	}
	first, seeds := site.Number(t, "SEED", int(time.Now().Unix())), site.Number(t, "SEEDS", 1)
	var seedsThatMet tally
	t.Cleanup(func() { t.Logf("known failures, by the number of seeds that met them: %v", &seedsThatMet) })
	for seed := first; seed < first+seeds; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("seed %d failed; to repeat: make churn SEED=%d COMPRESS=%s", seed, seed, os.Getenv("COMPRESS"))
				}
			})
			for _, name := range run(t, uint64(seed)) {
				seedsThatMet.add(name)
			}
		})
	}
}
