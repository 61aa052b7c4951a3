package faults

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/absence"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// runEncrypted converts a plain cluster and rotates its secret, both with power losses. Then it injects
// some of the other faults into the encrypted cluster.
func runEncrypted(t *testing.T, seed uint64, kinds []site.Fault) {
	cycles := min(site.Number(t, "ENCRYPTED_CYCLES", 3), len(kinds))
	t.Logf("to repeat: make faults SEED=%d ENCRYPTED_CYCLES=%d", seed, cycles)
	cl := newCluster(t, "-o restart", site.Options{Disks: true, Weak: true, Ranks: 1 + int(seed%2), Settings: absence.Settings,
		Limit: time.Duration(15+cycles) * time.Minute})
	c := cycle{startCheckers(cl, seed), rand.New(rand.NewPCG(seed, 0))}
	c.rng.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	for n, f := range append([]site.Fault{site.Conversion, site.Rotation}, kinds[:cycles]...) {
		c.run(n+1, f)
	}
	c.finish()
}
