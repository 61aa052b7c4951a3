package integration

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// withOnePG returns a cluster of three OSDs whose file "f" is old.
func withOnePG(t *testing.T) *harness.Cluster {
	c := harness.Up(t, harness.Args("--osd-size", "64MiB", "--pg-num-data", "1", "--pg-num-meta", "1"))
	rewriteF(t, c, "old")
	return c
}

func contentOfF(text string) []byte { return bytes.Repeat([]byte(text), 16<<10) }

// rewriteF writes twice, so that the members know the first write to be committed.
func rewriteF(t *testing.T, c *harness.Cluster, text string) {
	m := c.Mount()
	for range 2 {
		f, err := os.OpenFile(m+"/f", os.O_WRONLY|os.O_CREATE|os.O_SYNC, 0o644)
		must(t, err)
		_, err = f.Write(contentOfF(text))
		must(t, err)
		must(t, f.Close())
	}
	c.Unmount(m)
}

// startDaemon starts one daemon of a cluster whose others are to stay down. Stop waits for its end.
func startDaemon(t *testing.T, c *harness.Cluster, name string) (stop func()) {
	role, id, _ := strings.Cut(name, ".")
	args := []string{role, "--conf", c.Conf(), "--data", filepath.Join(c.Dir, name)}
	if role == "osd" {
		args = append(args, "--id", id)
	}
	cmd := exec.Command(harness.Binary(t), args...)
	must(t, cmd.Start())
	stop = sync.OnceFunc(func() {
		must(t, cmd.Process.Signal(syscall.SIGTERM))
		must(t, cmd.Wait())
	})
	t.Cleanup(stop)
	return stop
}

func stopAll(stops ...func()) {
	for _, stop := range stops {
		stop()
	}
}

func TestANewerReplicaThatStartsLateIsAwaitedAndChosen(t *testing.T) {
	c := withOnePG(t)
	c.Kill("osd.2")
	rewriteF(t, c, "old")
	image, pid := t.TempDir()+"/image", c.Proc("osd.0").PID
	must(t, syscall.Kill(pid, syscall.SIGSTOP))
	sh(t, c.Dir, `cp -a osd.0 "$1"`, image)
	must(t, syscall.Kill(pid, syscall.SIGCONT))
	rewriteF(t, c, "new")
	c.Kill("mds.a", "osd.0", "osd.1")
	restoreUnnoticed(t, filepath.Join(c.Dir, "osd.0"), image)

	older, oldest := startDaemon(t, c, "osd.0"), startDaemon(t, c, "osd.2")
	saysEventually(t, c, []string{"2 PGs have gone on with only restarted OSDs, and osd.1 may have"}, "status")
	refuses(t, c, []string{"newest copy of 2 PGs", "--force"}, "osd", "rm", "1")
	saysEventually(t, c, []string{"osd.1 may have newer data", "a repair could destroy"}, "fsck", "--repair")
	saysEventually(t, c, []string{"osd.1 may have newer data", "Remove none before"}, "fsck")

	newer := startDaemon(t, c, "osd.1")
	saysEventually(t, c, slices.Repeat([]string{"`capstan pg revive all osd.1 --yes`"}, 2), "status")
	c.Must("pg", "revive", "all", "osd.1", "--yes")
	stopAll(older, oldest, newer)
	c.Start()
	c.AwaitClean()
	awaitRepaired(t, c.Mount()+"/f", contentOfF("new"))
	c.Must("damage", "accept", "--all")
}

// withNoticedImage returns a cluster in which only the monitor runs. The disk of osd.0 has gone back, osd.2 has a
// new disk, and only osd.1 has the new content of "f".
func withNoticedImage(t *testing.T) *harness.Cluster {
	c := withOnePG(t)
	image := t.TempDir() + "/image"
	c.Stop()
	sh(t, c.Dir, `cp -a osd.0 "$1"`, image)
	c.Start()
	c.AwaitClean()
	c.Kill("osd.2")
	rewriteF(t, c, "new")
	m := c.Mount()
	sh(t, m, `head -c 8M /dev/urandom >large; sync large`)
	c.Unmount(m)
	testkit.Await(t, "the monitor has heard of the writes", func() bool {
		return regexp.MustCompile(`osd.0 .* 8(\.\d+)? MiB of`).MatchString(c.Must("status"))
	})
	c.Kill("mds.a", "osd.0", "osd.1")
	sh(t, c.Dir, `rm -r osd.0 osd.2/store; mv "$1" osd.0`, image)
	return c
}

func TestAnOlderDiskWhoseNewerCopyIsDeadIsRevived(t *testing.T) {
	c := withNoticedImage(t)
	stops := []func(){startDaemon(t, c, "osd.0"), startDaemon(t, c, "osd.2")}
	saysEventually(t, c, slices.Repeat([]string{"`capstan osd rm 1 --force` ends the wait"}, 3), "status")
	saysEventually(t, c, []string{"OSD_FORGOT_WRITES"}, "health")
	c.Must("osd", "rm", "1", "--force")
	saysEventually(t, c, slices.Repeat([]string{"`capstan pg revive all osd.0 --yes`"}, 2), "status")
	c.Must("pg", "revive", "all", "osd.0", "--yes")
	stopAll(stops...)
	c.Start()
	saysEventually(t, c, []string{"/f: older-copy"}, "damage", "ls")
	c.Must("damage", "accept", "--all")
	// The lost copy may have used the next inode numbers.
	sh(t, c.Mount(), `grep -q old f && touch g && test $(($(stat -c %i g) - $(stat -c %i f))) -gt 1000000000`)
}

func TestADiskThatTheMonitorsKnowToBeOlderServesNothing(t *testing.T) {
	c := withNoticedImage(t)
	stops := []func(){startDaemon(t, c, "osd.2")}
	const waits = "the disk of osd.0 has forgotten acknowledged writes, which osd.1 may have"
	for range 2 { // the monitors remember it
		stop := startDaemon(t, c, "osd.0")
		saysEventually(t, c, []string{waits, waits, "keep the disk of osd.1, and start it"}, "status")
		stop()
	}
	saysEventually(t, c, []string{"a disk that has lost its latest writes"}, "events")

	for _, name := range []string{"osd.0", "mds.a", "osd.1"} {
		stops = slices.Insert(stops, 0, startDaemon(t, c, name))
	}
	saysEventually(t, c, slices.Repeat([]string{"`capstan pg revive all osd.1 --yes`"}, 2), "status")
	c.Must("pg", "revive", "all", "osd.1", "--yes") // it would leave out a PG to which the rank had written
	stopAll(stops...)
	c.Start()
	c.AwaitClean()
	awaitRepaired(t, c.Mount()+"/f", contentOfF("new"))
	c.Must("damage", "accept", "--all")
}

func TestARestoreContinuesFromTheOSDThatRefusesTheMap(t *testing.T) {
	c := withOnePG(t)
	images, backup := t.TempDir(), t.TempDir()+"/backup"
	c.Stop()
	sh(t, c.Dir, `cp -a mon.a osd.0 osd.1 "$1"`, images)
	c.Start()
	rewriteF(t, c, "new")
	c.Stop()
	sh(t, c.Dir, `rm -r mon.a osd.0 osd.1; mv "$1"/* .`, images)

	monitor := startDaemon(t, c, "mon.a")
	for range 6 { // the epochs and intervals of this monitor overtake those that osd.2 has seen
		stop := startDaemon(t, c, "osd.0")
		saysEventually(t, c, []string{"osd.0    up"}, "status")
		stop()
	}
	first, second := startDaemon(t, c, "osd.0"), startDaemon(t, c, "osd.1")
	refuses(t, c, []string{"the monitors have probably gone back"}, "osd", "--id", "2", "--data", filepath.Join(c.Dir, "osd.2"))
	saysEventually(t, c, []string{"osd.2 has seen changes that the monitors lack"}, "pg", "ls")
	refuses(t, c, []string{"OSD_REFUSES_MAP", "keep its disk"}, "health")

	c.Must("mon", "backup", backup)
	stopAll(first, second, monitor)
	must(t, os.RemoveAll(filepath.Join(c.Dir, "mon.a")))
	c.Must("mon", "restore", backup, "--data", filepath.Join(c.Dir, "mon.a"))
	c.Start()
	c.AwaitClean()
	awaitRepaired(t, c.Mount()+"/f", contentOfF("new"))
}

// A current OSD boots under an old monitor if it has seen no later map than the image has.
func TestNoRevivalPrefersOneReadmittedOSDToAnother(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "4", "--osd-size", "64MiB", "--pg-num-data", "1", "--pg-num-meta", "1"))
	c.Must("osd", "drain", "3")
	rewriteF(t, c, "old")
	images, backup := t.TempDir(), t.TempDir()+"/backup"
	for _, name := range []string{"mon.a", "osd.0", "osd.1"} {
		pid := c.Proc(name).PID
		stopProcess(t, pid)
		sh(t, c.Dir, `cp -a "$1" "$2"`, name, images)
		must(t, syscall.Kill(pid, syscall.SIGCONT))
	}
	rewriteF(t, c, "new")
	c.Kill("osd.2", "osd.0", "osd.1", "mds.a")
	saysEventually(t, c, []string{"osd.0    DOWN", "osd.1    DOWN", "osd.2    DOWN"}, "status")
	c.Stop()
	sh(t, c.Dir, `rm -r mon.a osd.0 osd.1; mv "$1"/* .`, images)

	stops := []func(){startDaemon(t, c, "mon.a")}
	refuses(t, c, []string{"lacks changes"}, "osd", "--id", "3", "--data", filepath.Join(c.Dir, "osd.3"))
	for _, name := range []string{"osd.0", "osd.1", "osd.2"} {
		stops = slices.Insert(stops, 0, startDaemon(t, c, name))
		testkit.Await(t, name+" stores the map", func() bool {
			stored, err := mapfile.ReadCopy(filepath.Join(c.Dir, name, mapfile.Name))
			return err == nil && len(stored.OSD.Refusers()) > 0
		})
	}
	c.Must("mon", "backup", backup)
	stopAll(stops...)
	must(t, os.RemoveAll(filepath.Join(c.Dir, "mon.a")))
	c.Must("mon", "restore", backup, "--data", filepath.Join(c.Dir, "mon.a"))

	for _, name := range []string{"mon.a", "osd.0", "osd.1", "osd.2", "osd.3", "mds.a"} {
		startDaemon(t, c, name)
	}
	saysEventually(t, c, slices.Repeat([]string{"has lost a part of it"}, 2), "status")
	saysEventually(t, c, []string{"osd.2", "PART"}, "pg", "copies", "2.0")
	for _, older := range []string{"osd.0", "osd.3"} { // the second may still have its whole copy from before the drain
		refuses(t, c, []string{"left out"}, "pg", "revive", "all", older, "--yes")
	}
	refuses(t, c, []string{"osd.2 MAY BE NEWER"}, "pg", "revive", "2.0", "osd.0")
	c.Must("pg", "revive", "all", "osd.2", "--uncompared", "--yes")
	c.AwaitClean()
	m := c.Mount()
	awaitRepaired(t, m+"/f", contentOfF("new"))
	c.Must("damage", "accept", "--all")
	c.Unmount(m)
}

// withStrayOSD returns a cluster whose file "f" is new, and whose osd.2 has run under an image of the monitor.
func withStrayOSD(t *testing.T) *harness.Cluster {
	c := withOnePG(t)
	aside := t.TempDir()
	c.Stop()
	sh(t, c.Dir, `cp -a mon.a osd.2 "$1"`, aside)
	c.Start()
	rewriteF(t, c, "new")
	c.Stop()
	sh(t, c.Dir, `mv mon.a "$1/real"; rm -r osd.2; mv "$1/mon.a" "$1/osd.2" .`, aside)
	monitor, stray := startDaemon(t, c, "mon.a"), startDaemon(t, c, "osd.2")
	saysEventually(t, c, []string{"osd.2    up"}, "status")
	stopAll(stray, monitor)
	sh(t, c.Dir, `rm -r mon.a; mv "$1/real" mon.a`, aside)

	for _, name := range []string{"mon.a", "osd.0", "osd.1", "mds.a"} {
		startDaemon(t, c, name)
	}
	refuses(t, c, []string{"histories differ"}, "osd", "--id", "2", "--data", filepath.Join(c.Dir, "osd.2"))
	refuses(t, c, []string{"OSD_REFUSES_MAP", "has probably run under a monitor from an old image", "osd readmit 2 --yes"}, "health")
	return c
}

func TestAnOSDThatHasRunUnderAnOldMonitorIsReadmitted(t *testing.T) {
	c := withStrayOSD(t)
	refuses(t, c, []string{"--yes"}, "osd", "readmit", "2")
	refuses(t, c, []string{"has not refused"}, "osd", "readmit", "1", "--yes")
	c.Must("osd", "readmit", "2", "--yes")
	startDaemon(t, c, "osd.2")
	c.AwaitClean()
	m := c.Mount()
	awaitRepaired(t, m+"/f", contentOfF("new"))
	c.Unmount(m)
}

func TestAnOSDThatHasRunUnderAnOldMonitorIsNamedAndGivenUp(t *testing.T) {
	c := withStrayOSD(t)
	saysEventually(t, c, []string{"2 of 2 PGs with too few replicas"}, "status")
	c.Must("osd", "rm", "2", "--force")
	sh(t, c.Dir, `rm -r osd.2/store`)
	startDaemon(t, c, "osd.2")
	saysEventually(t, c, []string{"osd.2    up"}, "status")
	m := c.Mount()
	awaitRepaired(t, m+"/f", contentOfF("new"))
	c.Unmount(m)
}

// The objects of a file are named after its inode number, and may lie in PGs that have lost nothing.
func TestARankOnAnOlderDiskUsesNoNumberAgain(t *testing.T) {
	c := withOnePG(t)
	newInode := func() uint64 {
		m := c.Mount()
		var st syscall.Stat_t
		must(t, errors.Join(os.WriteFile(m+"/new", nil, 0o644), syscall.Stat(m+"/new", &st)))
		c.Unmount(m)
		return st.Ino
	}
	c.Kill("osd.2")
	used := newInode()
	c.Kill("mds.a", "osd.0", "osd.1")
	startDaemon(t, c, "osd.0")
	startDaemon(t, c, "osd.2")
	startDaemon(t, c, "mds.a")
	m := c.Mount()
	for _, chore := range [][]string{{"purge", m, "--unused=1ms", "--apply"}, {"migrate", m, "--pool", "data"}} {
		refuses(t, c, []string{"osd.1 may have newer data"}, chore...)
	}
	must(t, os.Remove(m+"/new"))
	if next := newInode(); next < used+1<<30 {
		t.Errorf("while osd.1 is awaited, inode %#x follows %#x", next, used)
	}

	taken := make(chan error)
	go func() { taken <- os.Mkdir(m+"/.snap/s", 0o755) }()
	saysEventually(t, c, []string{"to take a snapshot, for which osd.1 may have newer metadata"}, "why")
	startDaemon(t, c, "osd.1")
	must(t, <-taken)
	c.Unmount(m)
}
