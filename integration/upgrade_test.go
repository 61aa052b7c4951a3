package integration

import (
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/storm"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/mon"
)

// The daemons of a released cluster are replaced one at a time, while a released mount and a new one
// work on the same files.
func TestRollingUpgradeUnderLoad(t *testing.T) {
	for _, version := range harness.Releases {
		t.Run(version, func(t *testing.T) { upgradeUnderLoad(t, version) })
	}
}

func upgradeUnderLoad(t *testing.T, version string) {
	c := harness.Up(t, harness.WithBinary(harness.BinaryOf(t, version)), harness.Args("--ranks", "2"))
	old := c.Mount()
	c.UseBinary(harness.Binary(t))
	mounts := hostPair{old, c.Mount()}

	ctx, stop := context.WithCancel(t.Context())
	var g errgroup.Group
	defer func() { stop(); must(t, g.Wait()) }()
	for name, run := range map[string]func(storm.Config) (int, error){
		"sequential": func(cfg storm.Config) (int, error) { return storm.Sequential(ctx, cfg) },
		"appends":    func(cfg storm.Config) (int, error) { return storm.Appends(ctx, cfg, 1) },
	} {
		dir := mounts.join(name)
		must(t, os.Mkdir(dir[0], 0o755))
		g.Go(func() error {
			steps, err := run(backgroundStorm(t, dir))
			t.Logf("%s: %d steps", name, steps)
			return err
		})
	}
	saysEventually(t, c, []string{"mon.a", version, "needs upgrade"}, "versions")
	must(t, setPin(mounts.join("sequential")[1], "1"))
	finalized := releasedSince(version, "0.3.0") // such a release creates its clusters finalized
	set := []string{"config", "set", "recovery_rate", "1GiB"}
	snapped := mkdir(t, mounts[1]+"/new")
	if finalized {
		c.Must("config", "set", "ec_after", "1ms")
		c.Must("pool", "set", "data", "ec", "2+1")
	}
	for _, p := range c.Procs() {
		if finalized {
			c.Must(set...)
			snapshotBetweenReleases(t, mounts, "before-"+p.Name)
		} else {
			refuses(t, c, []string{"mon finalize"}, set...)
		}
		c.Restart(p.Name)
		c.AwaitClean()
		time.Sleep(500 * time.Millisecond)
	}
	if finalized {
		snapshotBetweenReleases(t, mounts, "upgraded")
		awaitCoding(t, c, "some files are in shards", func(s mon.PoolCoding) bool { return s.Bytes > 0 && s.Lost == 0 })
		says(t, c, []string{"recovery_rate"}, "events")
	} else {
		refuses(t, c, []string{"after `capstan mon finalize`"}, "events")
		saysEventually(t, c, []string{"UPGRADE_PENDING"}, "health")
		expectErrno(t, "an early snapshot", os.Mkdir(mounts[1]+"/.snap/early", 0o755), syscall.EOPNOTSUPP)
	}
	c.Must("mon", "finalize")
	if tree := c.Must("osd", "tree", "--json"); strings.Count(tree, `"class"`) != strings.Count(c.Must("daemon", "osd.0", "store", "--json"), `"class"`)*3 {
		t.Errorf("the OSDs lack the class of their disk:\n%s", tree)
	}
	takeSnapshot(t, snapped, "s")
	says(t, c, []string{"mon finalize (from "}, "events")
	c.Must(set...)
	saysEventually(t, c, []string{"1GiB", "osd.0 osd.1 osd.2"}, "config", "show", "recovery_rate")
}

// backgroundStorm lasts as long as its test. Only the long form lets it take all the CPU meanwhile.
func backgroundStorm(t *testing.T, dirs hostPair) storm.Config {
	cfg := storm.Config{Dirs: dirs[:], Seed: seeds.First(t), Duration: time.Hour, Patience: stallLimit(time.Minute)}
	if !long() {
		cfg.Pause = 20 * time.Millisecond
	}
	return cfg
}

// snapshotBetweenReleases has each mount take a snapshot of a file that the other is writing.
func snapshotBetweenReleases(t *testing.T, mounts hostPair, name string) {
	t.Helper()
	dirs := mounts.join(name)
	mkdir(t, dirs[0])
	for i, writer := range dirs {
		taker, snap := dirs[1-i], strconv.Itoa(i)
		data := noise(byte(i), 200_000) // large enough to be encoded
		must(t, os.WriteFile(writer+"/f", data, 0o644))
		takeSnapshot(t, taker, snap)
		storeAt(t, writer+"/f", []byte("later"), 0)
		wantContents(t, writer+"/.snap/"+snap+"/f", data)
		wantContents(t, taker+"/.snap/"+snap+"/f", data)
	}
}

// sampledReleases keeps the gate short in tests of one feature beside old mounts. It has the first release,
// the first with snapshots and erasure coding, and the last. The long form has all.
func sampledReleases() []string {
	if long() {
		return harness.Releases
	}
	return []string{"0.1.0", "0.3.0", harness.Releases[len(harness.Releases)-1]}
}

// releasedSince reports whether version is the release first, or a later one.
func releasedSince(version, first string) bool {
	return slices.Index(harness.Releases, version) >= slices.Index(harness.Releases, first)
}
