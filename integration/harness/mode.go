package harness

import (
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/capstan-fs/capstan/integration/leash"
)

// modeEnv names a further configuration for every cluster of a test. Programs that use the mounts
// must get the same results in each.
const modeEnv = "CAPSTAN_TEST_MODE"

const racedMode = "raced"

// mode is the part of a cluster's life that modeEnv changes.
type mode interface {
	started()
	mountArgs() []string
	stopping()
}

// chosenMode is called before the cluster starts.
func chosenMode(c *Cluster) mode {
	switch name := os.Getenv(modeEnv); name {
	case "":
		return plain{}
	case "coded":
		return coded{c: c}
	case "snapped":
		return &snapped{c: c}
	case racedMode:
		failOnRaces(c)
		return plain{}
	default:
		c.t.Fatalf("%s=%q: must be coded, snapped or raced", modeEnv, name)
		return nil
	}
}

type plain struct{}

func (plain) started()            {}
func (plain) mountArgs() []string { return nil }
func (plain) stopping()           {}

// coded encodes data as soon as it rests, and gives each mount a disk cache. It needs three OSDs.
type coded struct {
	plain
	c *Cluster
}

func (m coded) started() {
	m.c.Must("config", "set", "ec_after", "1ms")
	m.c.Must("pool", "set", "data", "ec", "2+1")
}

func (m coded) mountArgs() []string {
	return []string{"-o", "cache_size=256MiB,cache_dir=" + m.c.CacheDir()}
}

// snapped takes a snapshot of the root every few seconds, and deletes all but the newest ones.
type snapped struct {
	plain
	c          *Cluster
	stop, done chan struct{}
}

func (m *snapped) started() {
	snapDir := filepath.Join(m.c.Mount(), ".snap")
	m.stop = make(chan struct{})
	m.done = make(chan struct{})
	go func() {
		defer close(m.done)
		if err := m.run(snapDir); err != nil {
			m.c.t.Errorf("snapshots beside the test: %v\n%s", err, m.c.Why())
		}
	}()
}

func (m *snapped) run(snapDir string) error {
	const kept, pause = 2, 2 * time.Second
	for n := 0; ; n++ {
		if err := os.Mkdir(filepath.Join(snapDir, strconv.Itoa(n)), 0o755); err != nil {
			return err
		}
		if n >= kept {
			if err := os.Remove(filepath.Join(snapDir, strconv.Itoa(n-kept))); err != nil {
				return err
			}
		}
		select {
		case <-m.stop:
			m.c.t.Logf("%d snapshots were taken beside the test", n+1)
			return nil
		case <-time.After(pause):
		}
	}
}

func (m *snapped) stopping() {
	if m.stop != nil {
		close(m.stop)
		<-m.done
	}
}

// failOnRaces collects the race detector's reports of all processes that start from now on.
// Daemons have nobody who reads their exit status.
func failOnRaces(c *Cluster) {
	dir := leash.Dir(c.t, "capstan-races")
	if err := os.Chmod(dir, 0o777); err != nil { // other users run commands too
		c.t.Fatal(err)
	}
	if err := os.Setenv("GORACE", "atexit_sleep_ms=0 log_path="+filepath.Join(dir, "race")); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		reports, err := os.ReadDir(dir)
		if err != nil {
			c.t.Error(err)
		}
		for _, report := range reports {
			text, err := os.ReadFile(filepath.Join(dir, report.Name()))
			if err != nil {
				c.t.Error(err)
			}
			c.t.Errorf("the race detector reports:\n%.20000s", text)
		}
	})
}
