package integration

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/base/ino32"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// listFolded reads a directory in small pieces, and demands that each number fits into 31 bits.
func listFolded(t *testing.T, dir string, midway func()) (inos map[string]uint64) {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	must(t, err)
	defer func() { must(t, unix.Close(fd)) }()
	inos = map[string]uint64{}
	for buffer, calls := make([]byte, 256), 0; ; calls++ {
		if calls == 5 {
			midway()
		}
		n, err := unix.Getdents(fd, buffer)
		must(t, err)
		if n == 0 {
			return inos
		}
		for row := buffer[:n]; len(row) > 0; row = row[binary.NativeEndian.Uint16(row[16:]):] {
			ino, offset, name := binary.NativeEndian.Uint64(row), binary.NativeEndian.Uint64(row[8:]), unix.ByteSliceToString(row[19:])
			if ino >= ino32.Limit || offset >= ino32.Limit || inos[name] != 0 {
				t.Fatalf("%s has the number %#x and the offset %#x, after the number %#x", name, ino, offset, inos[name])
			}
			inos[name] = ino
		}
	}
}

func TestAMountFoldsItsNumbersFor32BitPrograms(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "ino32,restart")}
	sh(t, s.mnt, `mkdir d; cd d; touch $(seq 300); mkdir .snap/s`)
	for _, dir := range []string{s.mnt + "/d", s.mnt + "/d/.snap/s"} {
		listed := listFolded(t, dir, func() { s.takeOver(t) })
		for i := 1; i <= 300; i++ {
			var st unix.Stat_t
			if err := unix.Stat(fmt.Sprint(dir, "/", i), &st); err != nil || st.Ino != listed[strconv.Itoa(i)] {
				t.Fatalf("%s/%d has the number %#x (%v), and is listed with %#x", dir, i, st.Ino, err, listed[strconv.Itoa(i)])
			}
		}
	}
	var fs unix.Statfs_t
	if err := unix.Statfs(s.mnt, &fs); err != nil || fs.Files >= ino32.Limit {
		t.Errorf("statfs counts %d inodes: %v", fs.Files, err)
	}
	refuses(t, c, []string{"ino32"}, "copy", "--delete", t.TempDir(), s.mnt+"/d")
	refuses(t, c, []string{"ino32"}, "locks", s.mnt+"/d/1")
}

// The mount finds the holders of a lock by the inode numbers in /proc.
func TestALostLockStopsItsHolderOnAFoldedMount(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "ino32,restart")}
	holder, neighbour := startInterpreter(t, s.mnt, "bash"), startInterpreter(t, s.mnt, "bash")
	holder("exec 8>lock && flock 8 && sync -f .", "ok")
	s.crashWithLoss(t)
	holder("touch late", ioError)
	neighbour("touch free", "ok")
}

// withoutConfiguration runs capstan as on a node that has only the keys of its mounts.
func withoutConfiguration(t *testing.T, dir string, args ...string) string {
	out, err := exec.Command("env", append([]string{"-C", dir, "-u", "CAPSTAN_CONF", harness.Binary(t)}, args...)...).CombinedOutput()
	return fmt.Sprint(string(out), err)
}

func TestWhyUsesTheKeyOfTheMountInWhichAProcessWaits(t *testing.T) {
	c := harness.Up(t, harness.Args("--secure", "--osds", "1"))
	other := c.Mount()
	node := c.Mount("--conf", createKey(c, "node", "--root-squash"), "-o", "allow_other")
	startInterpreter(t, other, "bash")("install -d -m 700 -o 1000 home && exec 8>home/lock && flock 8", "ok")
	waiter := exec.Command("setpriv", "--reuid", "1000", "--regid", "1000", "--clear-groups", "flock", node+"/home/lock", "true")
	must(t, waiter.Start())
	t.Cleanup(func() { killAndReap(t, waiter) })
	for _, subject := range []string{strconv.Itoa(waiter.Process.Pid), node + "/home/lock"} {
		testkit.Await(t, "why names the wait", func() error {
			if out := withoutConfiguration(t, "/", "why", subject); !strings.Contains(out, "mount "+node) {
				return fmt.Errorf("it says %s", out)
			}
			return nil
		})
	}

	pid := survivor{Cluster: c, mnt: node}.process(t).PID
	stopProcess(t, pid)
	out := withoutConfiguration(t, "/", "why", node)
	must(t, unix.Kill(pid, unix.SIGCONT))
	if !strings.Contains(out, fmt.Sprint("kill -CONT ", pid)) {
		t.Errorf("of a stopped mount it says %s", out)
	}
}

func TestAJobDoesNotUseTheKeyOfTheWorkingDirectory(t *testing.T) {
	c := harness.Up(t, harness.Args("--secure", "--osds", "1"))
	admin, job := c.Mount(), t.TempDir()+"/job"
	sh(t, admin, `mkdir home scratch; printf '%s\n' DIR=/scratch UNUSED=30d CAPSTAN_CONF="$2" >"$1"`, job, c.Conf())
	home := c.Mount("--conf", createKey(c, "home", "--path", "/home"))
	if out := withoutConfiguration(t, home, "purge", "--job", job); !strings.Contains(out, "would delete 0") {
		t.Error(out)
	}
}

func killAndReap(t *testing.T, cmd *exec.Cmd) {
	must(t, cmd.Process.Kill())
	t.Logf("%s ends: %v", cmd.Path, cmd.Wait())
}

// These Python programs map the file that their argument names.
const (
	mapFile       = "import ctypes, mmap, sys; f = open(sys.argv[1], 'r+b'); m = mmap.mmap(f.fileno(), 0); m[64] = 1; m.flush(); "
	waitInMapping = mapFile + "s = ctypes.byref(ctypes.c_char.from_buffer(m)); libc = ctypes.CDLL(None); " +
		"libc.sem_init(s, 1, 0); libc.sem_wait(s)"
)

func TestWhyExplainsALockInAFileThatIsMappedThroughAnOverlay(t *testing.T) {
	need(t, "python3")
	c := harness.Up(t, harness.Args("--osds", "1"))
	reader := exec.Command("unshare", "--mount", "sh", "-ec", `cd "$0"; `+mountOverlay+` merged
		truncate -s 8192 merged/lock.mdb; exec python3 -c "$1" merged/lock.mdb`, c.Mount(), waitInMapping)
	must(t, reader.Start())
	t.Cleanup(func() { killAndReap(t, reader) })
	saysEventually(t, c, []string{"mapped file ", "/lock.mdb"}, "why", strconv.Itoa(reader.Process.Pid))
}

func TestALockInAFileThatTwoHostsMapIsNamed(t *testing.T) {
	need(t, "python3")
	c := harness.Up(t, harness.Args("--osds", "1"))
	a, b := c.Mount(), c.Mount()
	for _, name := range []string{"/private", "/lock.mdb"} {
		must(t, os.WriteFile(a+name, make([]byte, 8192), 0o644))
	}
	sh(t, a, `python3 -c "$1" private`, mapFile)
	startInterpreter(t, b, "bash")("exec 8<>lock.mdb", "ok")
	reader := exec.Command("python3", "-c", waitInMapping, a+"/lock.mdb")
	must(t, reader.Start())
	t.Cleanup(func() { killAndReap(t, reader) })
	saysEventually(t, c, []string{"mapped file " + a + "/lock.mdb", "lock=False"}, "why", strconv.Itoa(reader.Process.Pid))
	if status := c.Must("daemon", a, "status"); !strings.Contains(status, "/lock.mdb") || strings.Contains(status, "/private") {
		t.Errorf("the status is:\n%s", status)
	}
	if n := mountCounter(t, c, a, "mount_shared_mappings"); n != 1 {
		t.Errorf("the metric counts %v files, want 1", n)
	}
}
