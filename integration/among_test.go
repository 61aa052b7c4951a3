package integration

import (
	"context"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/storm"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// All storms at once, each in a directory of its own, while three ranks hand these directories, and all that is
// made in them, around among themselves: every answer must be as if there were one rank. CAPSTAN_TEST_RANKS has
// other tests run so too (`make moved`).
func TestStormOverRanks(t *testing.T) {
	c := harness.Up(t, harness.Among(3))
	a, b := c.Mount(), c.Mount()
	defer recordTrace(t, c).mustBeLegal()
	seed := seeds.First(t)
	var all sync.WaitGroup
	for name, run := range map[string]func(context.Context, storm.Config) (int, error){
		"sequential": storm.Sequential,
		"names":      func(ctx context.Context, cfg storm.Config) (int, error) { return storm.Names(ctx, cfg, 2) },
		"blocks":     func(ctx context.Context, cfg storm.Config) (int, error) { return storm.Blocks(ctx, cfg, 2) },
		"appends":    func(ctx context.Context, cfg storm.Config) (int, error) { return storm.Appends(ctx, cfg, 2) },
	} {
		mkdir(t, filepath.Join(a, name))
		cfg := storm.Config{Dirs: []string{filepath.Join(a, name), filepath.Join(b, name)}, Seed: seed, Duration: span(20 * time.Second),
			Patience: stallLimit(45 * time.Second), Stuck: func(what string) { t.Errorf("%s has waited for 45 s:\n%s", what, c.Why()) }}
		all.Go(func() {
			n, err := run(t.Context(), cfg)
			t.Logf("%s, seed %d: %d steps", name, seed, n)
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	all.Wait()
	testkit.Await(t, "a directory is handed over", func() bool { return c.Moved() > 0 })
}
