package churn

import (
	"os"
	"testing"

	"github.com/capstan-fs/capstan/integration/internal/mixed"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// In the compressed mode, the coded pool has compressed shards and thinPool has compressed copies. The
// workers write text and random bytes, between the holes that they make in any mode.

// compresses reads $COMPRESS. Without it, odd seeds do.
func compresses(t *testing.T, seed uint64) bool {
	mode := os.Getenv("COMPRESS")
	if mode != "" && mode != "on" && mode != "off" {
		t.Fatalf("COMPRESS=%q: want on or off", mode)
	}
	return mode == "on" || mode == "" && seed%2 == 1
}

func (w *world) setCompression(mode string) {
	w.cluster.Admin.Must("capstan pool set data compress " + mode + " && capstan pool set " + thinPool + " compress " + mode)
}

// contentKind chooses what a write stores.
func (t *turn) contentKind() mixed.Kind {
	if !t.compressed {
		return mixed.Constant
	}
	return pick(t.rng, mixed.Constant, mixed.Text, mixed.Text, mixed.Random)
}

// expandPools lets the OSDs undo the compression for a while.
func (d *director) expandPools(site.Injector) (victim string, repair func()) {
	d.cluster.AwaitHealthy()
	d.setCompression("off")
	d.crew.awaitOperations(5)
	return "both pools", func() { d.setCompression("on") }
}

// checkCompressed fails a run that has not reached compressed data.
func (d *director) checkCompressed() {
	site.AwaitSuccess(d.t, d.cluster.Admin, "capstan df | grep -E 'pool data .* [1-9][0-9.]* [KM]iB compressed'")
	d.logf("%s", d.cluster.Admin.Must("capstan df"))
}
