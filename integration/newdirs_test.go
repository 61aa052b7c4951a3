package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// The load is in the root, which the balancer cannot move. So only a placement gives rank 1 anything.
func TestABusyRankPlacesTheDirectoriesOfJobs(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.Args("--ranks", "2", "--standbys", "2", "--mds-balance-min-load", "1"))
	mounts := []string{c.Mount(), c.Mount()}
	held := awaitHolders(t, c, 2, 2)
	var jobs []string
	testkit.Await(t, "a placement", func() bool {
		const apart = 3500 * time.Millisecond // or the jobs would count as one stream
		for began := time.Now(); time.Since(began) < apart; {
			must(t, os.Chmod(mounts[0], 0o755))
			must(t, os.Chmod(mounts[1], 0o755))
			time.Sleep(time.Millisecond)
		}
		for _, mnt := range mounts {
			job := fmt.Sprint("job", len(jobs))
			must(t, os.Mkdir(filepath.Join(mnt, job), 0o755))
			must(t, os.WriteFile(filepath.Join(mnt, job, "result"), []byte(job), 0o644))
			jobs = append(jobs, job)
		}
		return mountCounter(t, c, held[0], "mds_balance_placed_total") > 0
	})
	c.Kill(held[0])
	for i, job := range jobs {
		dir := filepath.Join(mounts[1-i%2], job)
		if got, err := os.ReadFile(filepath.Join(dir, "result")); err != nil || string(got) != job {
			t.Errorf("%s has %q: %v", job, got, err)
		}
		must(t, os.RemoveAll(dir))
	}
}
