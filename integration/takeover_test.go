package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// survivor is a mount whose process gets replaced, and the same directory on another mount.
type survivor struct {
	*harness.Cluster
	mnt, other string
}

type mountProcess struct {
	PID, Generation int
	Client          string
}

// newSurvivor mounts a directory with a key that is restricted to it. Nothing times out and nothing
// is written back within a test, so a wait for the dead process would hang.
func newSurvivor(t *testing.T, args ...string) survivor {
	return newSurvivorOf(t, harness.Binary(t), args...)
}

func newSurvivorOf(t *testing.T, binary string, args ...string) survivor {
	c := harness.Up(t, harness.WithBinary(binary), harness.Args("--secure", "--osds", "1", "--ranks", "2",
		"--session-validity", "5m", "--revoke-deadline", "2m"))
	other := filepath.Join(c.Mount(), "volume")
	must(t, os.MkdirAll(other+"/far", 0o755))
	must(t, syscall.Setxattr(other+"/far", "ceph.dir.pin", []byte("1"), 0))
	must(t, syscall.Setxattr(other, "ceph.quota.max_bytes", []byte("1G"), 0))
	key := createKey(c, "volume", "--path", "/volume")
	return survivor{c, c.Mount(append(args, "--conf", key, "--dirty-expire", "1m")...), other}
}

func (s survivor) ask(t *testing.T) (p mountProcess, err error) {
	at, err := localmount.At(s.mnt)
	must(t, err)
	err = localmount.Ask(t.Context(), localmount.ControlSocket(at.Dev), "status", &p)
	return p, err
}

// processAfter waits for a process of a later generation.
func (s survivor) processAfter(t *testing.T, generation int) (p mountProcess) {
	t.Helper()
	testkit.Await(t, "a process serves the mount", func() bool {
		var err error
		p, err = s.ask(t)
		return err == nil && p.Generation > generation
	})
	return p
}

func (s survivor) process(t *testing.T) mountProcess { return s.processAfter(t, -1) }

func (s survivor) takeOver(t *testing.T) {
	old := s.process(t)
	s.Must("mount", "--takeover", s.mnt)
	if s.process(t).PID == old.PID {
		t.Fatal("the old process still serves the mount")
	}
}

func (s survivor) crash(t *testing.T) {
	old := s.process(t)
	must(t, syscall.Kill(old.PID, syscall.SIGKILL))
	s.processAfter(t, old.Generation)
}

// crashWithLoss costs the process its session too, and so all that it has not synced. The test itself must
// have no file open there, or the command that it starts would wait for the stopped process.
func (s survivor) crashWithLoss(t *testing.T) {
	old := s.process(t)
	stopProcess(t, old.PID)
	s.Must("blocklist", "add", old.Client)
	must(t, syscall.Kill(old.PID, syscall.SIGKILL))
	s.processAfter(t, old.Generation)
}

func openWith(t *testing.T, path, data string) *os.File {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	must(t, err)
	t.Cleanup(func() {
		if err := f.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
			t.Error(err)
		}
	})
	_, err = f.WriteString(data)
	must(t, err)
	return f
}

func expectPrefix(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || !bytes.HasPrefix(got, []byte(want)) {
		t.Errorf("%s begins with %.40q, %v; want %q", path, got, err, want)
	}
}

var tryLockKinds = map[string]func(*os.File) error{
	"flock":     func(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) },
	"far/posix": func(f *os.File) error { return lockFirstByte(f, unix.F_SETLK) },
	"far/ofd":   func(f *os.File) error { return lockFirstByte(f, unix.F_OFD_SETLK) },
}

func lockFirstByte(f *os.File, command int) error {
	return unix.FcntlFlock(f.Fd(), command, &unix.Flock_t{Type: unix.F_WRLCK, Len: 1})
}

// Each of these sets something up, and returns the check that it has survived.
var mountStates = []func(*testing.T, survivor) func(){
	heldLocks, lockWaiters, unlinkedFile, openDirectory, dirtyMapping, cachedNames}

func heldLocks(t *testing.T, s survivor) func() {
	holders := map[string]*os.File{}
	for name, lock := range tryLockKinds {
		holders[name] = openWith(t, filepath.Join(s.mnt, name), "")
		must(t, lock(holders[name]))
	}
	return func() {
		for name, lock := range tryLockKinds {
			rival := openWith(t, filepath.Join(s.other, name), "")
			expectErrno(t, name+" beside its holder", lock(rival), syscall.EAGAIN)
			must(t, holders[name].Close())
			testkit.Await(t, name+" is free after close", func() bool { return lock(rival) == nil })
		}
	}
}

func lockWaiters(t *testing.T, s survivor) func() {
	holder := openWith(t, s.other+"/queue", "")
	must(t, unix.Flock(int(holder.Fd()), unix.LOCK_EX))
	var waiters []*exec.Cmd
	for i, dir := range []string{s.mnt, s.mnt, s.other} {
		cmd := exec.CommandContext(t.Context(), "flock", "queue", "-c", fmt.Sprintf("echo %d >> order", i))
		cmd.Dir = dir
		must(t, cmd.Start())
		waiters = append(waiters, cmd)
		testkit.Await(t, "the waiter is queued", func() bool {
			return slices.Contains(strings.Fields(s.Must("locks", holder.Name())), strconv.Itoa(cmd.Process.Pid))
		})
	}
	return func() {
		must(t, waiters[1].Process.Kill())
		if waiters[1].Wait() == nil {
			t.Error("a waiter got a lock that is held")
		}
		must(t, errors.Join(holder.Close(), waiters[0].Wait(), waiters[2].Wait()))
		expectPrefix(t, s.other+"/order", "0\n2\n")
	}
}

func unlinkedFile(t *testing.T, s survivor) func() {
	f := openWith(t, s.mnt+"/far/unlinked", "before")
	must(t, errors.Join(os.Remove(f.Name()), f.Sync()))
	return func() {
		_, err := f.WriteString(" after")
		must(t, errors.Join(err, f.Sync()))
		expectPrefix(t, fmt.Sprintf("/proc/self/fd/%d", f.Fd()), "before after")
		expectErrno(t, "growing past the quota", f.Truncate(2<<30), syscall.EDQUOT)
	}
}

func openDirectory(t *testing.T, s survivor) func() {
	const entries = 60 // more than one getdents returns
	shellIn(t, s.mnt, "", fmt.Sprintf("mkdir -p a/dir; cd a/dir; mkdir $(seq -f %%0200g %d)", entries))
	dir, err := os.Open(s.mnt + "/a/dir")
	must(t, err)
	first, err := dir.Readdirnames(1)
	must(t, err)
	shell := exec.CommandContext(t.Context(), "sh", "-ec", "cat; echo here > ../from-cwd")
	shell.Dir = dir.Name()
	input, err := shell.StdinPipe()
	must(t, errors.Join(err, shell.Start()))
	return func() {
		rest, err := dir.Readdirnames(-1)
		must(t, errors.Join(err, dir.Close(), input.Close(), shell.Wait()))
		if len(rest) != entries-1 || slices.Contains(rest, first[0]) {
			t.Errorf("the listing went on with %d entries, want the other %d", len(rest), entries-1)
		}
		expectPrefix(t, s.other+"/a/from-cwd", "here")
	}
}

func mapFirstPage(t *testing.T, path string) []byte {
	f := openWith(t, path, strings.Repeat(".", 4096))
	must(t, f.Sync())
	page, err := unix.Mmap(int(f.Fd()), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, errors.Join(err, f.Close())) // or each child process would write the page back
	t.Cleanup(func() { must(t, unix.Munmap(page)) })
	return page
}

func dirtyMapping(t *testing.T, s survivor) func() {
	page := mapFirstPage(t, s.mnt+"/mapped")
	copy(page, "before")
	return func() {
		copy(page[7:], "after")
		must(t, unix.Msync(page, unix.MS_SYNC))
		expectPrefix(t, s.other+"/mapped", "before.after.")
	}
}

func cachedNames(t *testing.T, s survivor) func() {
	shellIn(t, s.other, "", "mkdir calm; echo old > calm/changed; touch calm/removed")
	shellIn(t, s.mnt, "", "cd calm; cat changed removed; stat changed removed; test ! -e made")
	return func() {
		shellIn(t, s.other, "", "cd calm; echo longer > changed; mv removed made")
		shellIn(t, s.mnt, "", "cd calm; test $(stat -c%s changed) = 7 -a -e made -a ! -e removed; grep longer changed")
	}
}

func (s survivor) setUpStates(t *testing.T) (check func()) {
	var checks []func()
	for _, setUp := range mountStates {
		checks = append(checks, setUp(t, s))
	}
	return func() {
		for _, check := range slices.Backward(checks) {
			check()
		}
	}
}

func TestTakeoverKeepsEverything(t *testing.T) {
	s := newSurvivor(t)
	check := s.setUpStates(t)
	buffered := openWith(t, s.mnt+"/buffered", "not synced")
	// Both hosts change one page, so only the changed bytes may be written back.
	shared, rival := mapFirstPage(t, s.mnt+"/shared"), openWith(t, s.other+"/shared", "x")
	shared[2] = 'z'
	_, err := rival.WriteString("y")
	must(t, err)

	old := s.process(t)
	authRefused(t, s.Cluster, "does not hold the key", "mount", "--takeover", "--conf", s.Conf(), s.mnt)
	authRefused(t, s.Cluster, "cannot change", "mount", "--takeover", "-o", "ro", s.mnt)
	authRefused(t, s.Cluster, "no Capstan volume", "mount", "--takeover", t.TempDir())
	if now := s.process(t); now != old {
		t.Fatalf("after refused takeovers %+v serves the mount, want %+v", now, old)
	}

	s.takeOver(t)
	s.takeOver(t)
	check()
	must(t, errors.Join(buffered.Sync(), unix.Msync(shared, unix.MS_SYNC)))
	expectPrefix(t, s.other+"/buffered", "not synced")
	expectPrefix(t, s.other+"/shared", "xyz.")
	if fenced := s.Must("blocklist", "ls"); strings.Contains(fenced, "client.") {
		t.Errorf("a takeover fenced a client:\n%s", fenced)
	}
	s.underLoad(t, s.takeOver)
}

// A successor that kept the descriptor would wait for itself when it starts its helpers. Before Linux 5.11 one
// system call cannot prevent that.
func TestTakeoverBesideAFileOfTheCaller(t *testing.T) {
	c := harness.Up(t, oneOSD)
	m := c.Mount("-o", "restart")
	before := mountPID(t, c, m)
	sh(t, m, `exec 7>>log; echo begun >&7; cd /; "$1" mount --takeover "$2"; echo ended >&7`, harness.Binary(t), m)
	expectPrefix(t, m+"/log", "begun\nended\n")
	after := mountPID(t, c, m)
	if open := sh(t, "/", `ls -l /proc/$1/fd/`, fmt.Sprint(after)); after == before || strings.Contains(open, m+"/log") {
		t.Errorf("process %d follows %d, and has open:\n%s", after, before, open)
	}
}

// This build takes over a mount of a release, whose daemons still run that version.
func TestReleasedMountIsTakenOver(t *testing.T) {
	for _, version := range harness.Releases[1:] { // 0.1.0 has no takeover
		t.Run(version, func(t *testing.T) { takeOverReleasedMount(t, version) })
	}
}

func takeOverReleasedMount(t *testing.T, version string) {
	s := newSurvivorOf(t, harness.BinaryOf(t, version))
	check := s.setUpStates(t)
	buffered := openWith(t, s.mnt+"/buffered", "not synced")

	s.UseBinary(harness.Binary(t))
	purge := []string{"purge", "--direct", "/", "--unused=1h"}
	if releasedSince(version, "0.3.0") {
		s.Must(purge...)
	} else {
		authRefused(t, s.Cluster, "does not report its time", purge...)
	}
	s.takeOver(t)
	check()
	must(t, buffered.Sync())
	expectPrefix(t, s.other+"/buffered", "not synced")
	saysEventually(t, s.Cluster, []string{s.mnt, version + " or later"}, "versions")

	s.Kill("mds.a", "mds.b")
	s.Start()
	saysEventually(t, s.Cluster, []string{s.mnt, "0.7.0"}, "versions")
	expectPrefix(t, s.mnt+"/buffered", "not synced")
}

func TestRestartAfterKill(t *testing.T) {
	s := newSurvivor(t, "-o", "restart,noatime")
	check := s.setUpStates(t)
	sh(t, s.other, `mkdir far/striped; setfattr -n ceph.dir.layout -v "stripe_unit=65536 stripe_count=3" far/striped`)
	appended := openWith(t, s.mnt+"/appended", "synced")
	must(t, appended.Sync())
	_, err := io.WriteString(appended, " and buffered")
	must(t, err)
	sh(t, s.mnt, `mkdir own; echo small >own/closed; seq 400000 >far/large; touch -d @1000 far/large
		seq 200000 >far/striped/f`)

	old := s.process(t)
	s.crash(t)
	check()
	sh(t, s.other, `test "$(cat appended own/closed)" = "synced and bufferedsmall"; seq 400000 | cmp - far/large
		test $(stat -c %Y far/large) = 1000; seq 200000 | cmp - far/striped/f`)
	must(t, appended.Sync())
	s.Must("sync", s.mnt)
	if fenced := s.Must("blocklist", "ls"); !strings.Contains(fenced, old.Client) {
		t.Errorf("%s is not fenced:\n%s", old.Client, fenced)
	}
	if events := s.Must("events", "--kind", "client"); strings.Contains(events, "is missing") {
		t.Errorf("nothing was lost, but the events say:\n%s", events)
	}
	s.underLoad(t, s.crash)
	if os.Getenv("CAPSTAN_REAL") != "" {
		s.crashDuringInvalidation(t)
	}
}

// crashDuringInvalidation kills a process that cannot disappear until its successor has answered a
// read: one of its threads waits in the kernel for the page.
func (s survivor) crashDuringInvalidation(t *testing.T) {
	const size = 2 << 20
	must(t, os.WriteFile(s.mnt+"/paged", bytes.Repeat([]byte("p"), size), 0o644))
	f, old, osd := openWith(t, s.mnt+"/paged", "p"), s.process(t), s.Proc("osd.0").PID
	rival, err := os.OpenFile(s.other+"/paged", unix.O_PATH, 0) // its stat needs no journal write
	must(t, err)
	_, err = f.WriteString("p")
	must(t, err)
	readAt := func(off int64) error { _, err := f.ReadAt(make([]byte, 1), off); return err }
	must(t, errors.Join(f.Sync(), readAt(0), syscall.Kill(osd, syscall.SIGSTOP)))
	resume := sync.OnceFunc(func() { must(t, syscall.Kill(osd, syscall.SIGCONT)) })
	defer resume()
	done := make(chan error, 2)
	go func() { done <- readAt(size - 1) }()
	testkit.Await(t, "the read waits for the OSD", func() bool {
		return strings.Contains(s.Must("daemon", s.mnt, "waits", "--json"), "READ")
	})
	go func() { done <- unix.Fstat(int(rival.Fd()), &unix.Stat_t{}) }()
	testkit.Await(t, "the revoke waits for the page", func() bool {
		return exec.Command("sh", "-c", fmt.Sprintf("grep -q ') D ' /proc/%d/task/*/stat", old.PID)).Run() == nil
	})
	must(t, syscall.Kill(old.PID, syscall.SIGKILL))
	resume()
	must(t, errors.Join(<-done, <-done, rival.Close()))
}

func TestRestartWhenMoreGoesWrong(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "3s", "--revoke-deadline", "2s"))
	conf := filepath.Join(c.Dir, "copy.conf")
	must(t, os.Link(c.Conf(), conf))
	s := survivor{c, c.Mount("-o", "restart", "--conf", conf), c.Mount()}

	// The session is evicted before the successor starts: the holder of a lock must notice.
	holder, bystander := openWith(t, s.mnt+"/lock", ""), openWith(t, s.mnt+"/bystander", "")
	must(t, unix.Flock(int(holder.Fd()), unix.LOCK_EX))
	rival, old := openWith(t, s.other+"/lock", ""), s.process(t)
	sigstop(t, old.PID)
	must(t, errors.Join(unix.Flock(int(rival.Fd()), unix.LOCK_EX), syscall.Kill(old.PID, syscall.SIGKILL)))
	_, err := holder.WriteString("x")
	expectErrno(t, "write without the lock", err, syscall.EIO)
	expectErrno(t, "close without the lock", holder.Close(), syscall.EIO)
	_, err = bystander.Stat()
	must(t, errors.Join(err, bystander.Close()))

	// An administrator's fence takes the locks of a running mount, and its successor knows.
	holder = openWith(t, s.mnt+"/bystander", "")
	must(t, unix.Flock(int(holder.Fd()), unix.LOCK_EX))
	c.Must("blocklist", "add", s.process(t).Client)
	rival = openWith(t, s.other+"/bystander", "")
	testkit.Await(t, "the fenced mount loses its lock", func() bool { return tryLockKinds["flock"](rival) == nil })
	s.crash(t)
	expectErrno(t, "close after a fence", holder.Close(), syscall.EIO)

	// No successor can start: the guard gives up, and nobody hangs.
	must(t, errors.Join(os.Remove(conf), syscall.Kill(s.process(t).PID, syscall.SIGKILL)))
	testkit.Await(t, "the mount is dead", func() bool {
		return errors.Is(unix.Statfs(s.mnt, &unix.Statfs_t{}), syscall.ENOTCONN)
	})
}
