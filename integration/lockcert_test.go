package integration

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/storm"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/lockcert"
)

// TestLockcert runs the conformance kit on two mounts, shortly; CAPSTAN_REAL gives its races a
// minute more.
func TestLockcert(t *testing.T) {
	c := harness.Up(t, harness.Limit(15*time.Minute)) // 80 checks of several processes: four minutes on a machine with ten times its work
	cfg := lockcert.Config{Dirs: []string{c.Mount("-o", "allow_other"), c.Mount("-o", "allow_other")}, Worker: []string{harness.Binary(t), lockcert.Verb},
		Slice: 40 * time.Millisecond, Grace: 15 * time.Millisecond}
	if long() {
		cfg.Slice, cfg.Minutes = 0, 1
	}
	mode, err := storm.LinearizableWriteMode()
	must(t, err)
	if mode != os.O_RDWR { // this kernel needs a mount option for one order of reads and writes (P2)
		direct := cfg
		direct.Dirs = []string{c.Mount("-o", "no_rw_cache"), c.Mount("-o", "no_rw_cache")}
		direct.Only, direct.Minutes = []string{"data/history"}, 0
		mustConform(t, direct)
		cfg.Only = []string{"!data/history", "!*/failover"}
	}
	mustConform(t, cfg)
}

func mustConform(t *testing.T, cfg lockcert.Config) {
	cfg.Seed = seeds.First(t)
	cfg.Patience = 2 * time.Minute // a part of it passes before a signal is repeated
	rep, err := lockcert.Run(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	var sb strings.Builder
	if err := rep.WriteMatrix(&sb); err != nil {
		t.Fatal(err)
	}
	t.Log("\n" + sb.String())
	if !rep.Conformant() {
		t.Fatalf("repeat with: capstan lockcert --seed %d DIR DIR", rep.Seed)
	}
}
