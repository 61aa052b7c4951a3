package integration

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// startInterpreter runs a command that ends in a shell. The result runs a line there, and wants its output
// to contain a text. A line that succeeds prints "ok".
func startInterpreter(t *testing.T, dir string, command ...string) func(line, want string) {
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	must(t, errors.Join(inputErr, outputErr, cmd.Start()))
	t.Cleanup(func() { t.Logf("%v ends: %v", command, errors.Join(input.Close(), cmd.Wait())) })
	answers := bufio.NewReader(output)
	return func(line, want string) {
		t.Helper()
		_, err := fmt.Fprintf(input, "{ %s; } 2>&1 && echo ok; printf '\\0'\n", line)
		must(t, err)
		if got, err := answers.ReadString(0); err != nil || !strings.Contains(got, want) {
			t.Fatalf("%v: %s prints %q (%v), want %q", command, line, got, err, want)
		}
	}
}

func TestLostLockStopsItsProgramAcrossTakeovers(t *testing.T) {
	harness.Need(t, "flock")
	harness.Need(t, "unshare")
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{c, c.Mount("-o", "restart"), c.Mount()}
	script := startInterpreter(t, s.mnt, "bash")
	pod := startInterpreter(t, s.mnt, "unshare", "--pid", "--fork", "flock", "pod.lock", "bash")
	bystander := startInterpreter(t, s.mnt, "bash")
	script("exec 9>script.lock && flock 9 && echo synced >guarded", "ok") // the process that locks then ends
	pod("true", "ok")
	s.takeOver(t)

	c.Must("blocklist", "add", s.process(t).Client)
	saysEventually(t, c, []string{"script.lock"}, "lost", s.mnt)
	saysEventually(t, c, []string{"pod.lock"}, "lost", s.mnt)
	check := func() {
		t.Helper()
		for _, line := range []string{"true >guarded", "echo more >>guarded", "truncate -s 1 guarded", "rm guarded",
			"mv guarded moved", "chmod 0 guarded", "mkdir new", "ln guarded link"} {
			script(line, "Input/output error")
			pod(line, "Input/output error")
		}
		pod(`[ "$(cat guarded)" = synced ]`, "ok")
		bystander("echo data >other && rm other", "ok")
	}
	check()
	s.takeOver(t)
	check()
	s.crash(t)
	check()
	script("exec 9>&- && echo again >guarded", "ok")
	pod("rm guarded", "Input/output error")
}

func TestAbsentClientIsListedAndCanBeFenced(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "3s", "--revoke-deadline", "2s"))
	a, b := c.Mount("--dirty-expire", "1m"), c.Mount()
	writer := startInterpreter(t, a, "bash")
	writer("exec 8>f && sync f && echo unsynced >&8", "ok")
	pid := server(t, c, a)
	stopProcess(t, pid)
	resume := func() { must(t, syscall.Kill(pid, syscall.SIGCONT)) }
	defer resume()
	expectEmpty := func() {
		t.Helper()
		if got, err := os.ReadFile(b + "/f"); err != nil || len(got) > 0 {
			t.Fatalf("the file has %q: %v", got, err)
		}
	}
	expectEmpty()
	absent := regexp.MustCompile(`(client\.\S+) .*` + regexp.QuoteMeta(a) + ` .* absent `)
	testkit.Await(t, "the absent client in the list", func() bool { return absent.MatchString(c.Must("sessions")) })
	c.Must("blocklist", "add", absent.FindStringSubmatch(c.Must("sessions"))[1])
	testkit.Await(t, "the end of its claims", func() bool { return !absent.MatchString(c.Must("sessions")) })
	resume()
	saysEventually(t, c, []string{a + "/f"}, "lost", a)
	expectEmpty()
}

// On a volume the mount cannot tell users apart, and all these programs share one session.
func TestLostLockStopsExactlyTheProcessesThatHaveIt(t *testing.T) {
	harness.Need(t, "flock")
	harness.Need(t, "setpriv")
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("-o", "restart,allow_other,idmap")}
	must(t, os.Chmod(s.mnt, 0o777))
	// The shell that has opened and locked the file ends. The daemon has another parent, session and user.
	daemon := startInterpreter(t, s.mnt, "bash", "-c",
		"exec 9>lock; flock 9; exec setsid --fork setpriv --reuid 2001 --regid 2001 --clear-groups bash")
	daemon("echo synced >guarded && sync guarded", "ok")
	reader, bystander := startInterpreter(t, s.mnt, "bash"), startInterpreter(t, s.mnt, "bash")
	reader("exec 7<lock 6>>lock", "ok")

	c.Must("blocklist", "add", s.process(t).Client)
	saysEventually(t, c, []string{"(bash) and its descendants can change nothing until they close " + s.mnt + "/lock"}, "lost", s.mnt)
	for range 2 {
		daemon("echo more >>guarded", ioError)
		// This process begins after the loss, and is nobody's descendant when it writes.
		daemon(`setsid --fork bash -c 'until [ -z "$(grep -l PPid:.$0 /proc/$$/status)" ]; do :; done; echo late >>guarded' $$ 2>&1 | cat`, ioError)
		daemon("flock 9", ioError)
		reader("echo data >other && rm other", "ok")
		reader("echo line >&6 && read -u 7 && flock 7 && flock -u 7", "ok")
		bystander("flock lock touch other && rm other", "ok")
		s.takeOver(t)
	}
	daemon("exec 9>&- && echo again >guarded", "ok")
}

// Only the job has the lock. The shell that waits for it hears nothing of the lost copy.
func TestTheShellAboveALostLockDestroysNothingOlder(t *testing.T) {
	harness.Need(t, "flock")
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount("--dirty-expire", "1m")}
	shell := startInterpreter(t, s.mnt, "setsid", "bash")
	shell("seq 9999 >original && sync original && coproc flock lock bash -c 'cat original >copy; echo copied; read'", "ok")
	shell(`read -u "${COPROC[0]}"`, "ok")
	c.Must("blocklist", "add", s.process(t).Client)
	saysEventually(t, c, []string{s.mnt + "/copy"}, "lost", s.mnt)
	shell(`echo >&"${COPROC[1]}" && wait && touch new`, "ok")
	shell("rm original", ioError)
}

// The parent has opened both files, and takes no lock. Its child locks the open file, and stores to a mapping.
func TestLostLockReachesInheritedFiles(t *testing.T) {
	const program = `
import fcntl, mmap, os, signal, struct, sys
lock, data = os.open("lock", os.O_RDWR | os.O_CREAT), os.open("data", os.O_RDWR)
pages = mmap.mmap(data, 4)
os.close(data)
def attempt(name, call):
    try:
        call()
    except OSError as e:
        print(name, e.strerror, end=";", flush=True)
signal.signal(signal.SIGUSR1, lambda *_: (attempt("mkdir", lambda: os.mkdir(sys.argv[1])), print(".", flush=True)))
if os.fork() == 0:
    if sys.argv[1] == "ofd":
        fcntl.fcntl(lock, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0))
    else:
        fcntl.lockf(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    print(flush=True), input()
    pages[:] = b"late"
    attempt("msync", pages.flush)
    os.kill(os.getppid(), signal.SIGUSR1), input(), os._exit(0)
os.wait()
`
	harness.Need(t, "python3")
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{c, c.Mount(), c.Mount()}
	shell := startInterpreter(t, s.mnt, "env", "PROGRAM="+program, "bash")
	for _, kind := range []struct{ name, want string }{
		{"posix", "msync " + ioError + ";."},
		{"ofd", "msync " + ioError + ";mkdir " + ioError + ";."},
	} {
		shell(`printf kept >data && sync data && coproc python3 -c "$PROGRAM" `+kind.name, "ok")
		shell(`read -u "${COPROC[0]}"`, "ok")
		c.Must("blocklist", "add", s.process(t).Client)
		saysEventually(t, c, []string{"can change nothing"}, "lost", s.mnt)
		shell(`echo >&"${COPROC[1]}" && read -u "${COPROC[0]}" line && echo "$line" && echo >&"${COPROC[1]}" && wait`, kind.want)
		if got, err := os.ReadFile(s.other + "/data"); string(got) != "kept" {
			t.Errorf("%s: another host reads %q, %v", kind.name, got, err)
		}
		c.Must("lost", "--accept", s.mnt)
	}
}

// As after `flock lock su -c 'rm f'`, nothing shows any more that the deletion was made under the lock.
func TestReturnWithholdsTheDeletionOfAnEndedSessionAfterALostLock(t *testing.T) {
	harness.Need(t, "flock")
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "5s", "--revoke-deadline", "2s"))
	host, other := c.NewHost(t), c.Mount()
	mnt := host.Mount()
	job := startInterpreter(t, mnt, "setsid", "flock", "lock", "bash")
	job("mkdir d && cd d && echo kept >f && touch warm && rm warm && sync -f .", "ok")
	host.Cut()
	job("setsid --wait timeout -s KILL 30 rm f", "ok")
	sh(t, other, "flock lock true")
	host.Heal()
	saysEventually(t, c, []string{mnt + "/d/f"}, "lost", mnt)
	expectPrefix(t, other+"/d/f", "kept")
}

// The daemon has left the locker's session, and keeps the locked open file only by a mapping.
func TestLostLockReachesTheHolderOfAMapping(t *testing.T) {
	const program = `
import ctypes, fcntl, mmap, os, sys
lock = os.open("lock", os.O_RDWR)
fcntl.flock(lock, fcntl.LOCK_EX)
ctypes.CDLL(None).mmap(None, 4096, mmap.PROT_READ, mmap.MAP_SHARED, lock, 0)
os.close(lock)
if os.fork() == 0:
    os.setsid()
    for line in sys.stdin:
        try:
            os.mkdir(line.split()[1]), print("ok", end="\0", flush=True)
        except OSError as e:
            print(e.strerror, end="\0", flush=True)
`
	harness.Need(t, "python3")
	c := harness.Up(t, harness.Args("--osds", "1"))
	s := survivor{Cluster: c, mnt: c.Mount()}
	must(t, os.WriteFile(s.mnt+"/lock", []byte("x"), 0o644))
	daemon := startInterpreter(t, s.mnt, "python3", "-c", program)
	daemon("before ", "ok")
	c.Must("blocklist", "add", s.process(t).Client)
	saysEventually(t, c, []string{"can change nothing"}, "lost", s.mnt)
	daemon("after ", ioError)
}

// lockProgram runs the Python statement of each line.
const lockProgram = `
import fcntl, os, socket, sys
for line in sys.stdin:
    try:
        exec(line[2:line.index("; }")])
        print("ok")
    except OSError as e:
        print(e)
    print(end="\0", flush=True)
`

func TestALostRangeLockSparesWaitersSiblingsAndOtherRanges(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--session-validity", "3s", "--revoke-deadline", "2s"))
	s := survivor{c, c.Mount(), c.Mount()}
	sh(t, s.other, "seq 9999 >slots; sync slots")
	start := func(mnt string) func(line, want string) {
		program := startInterpreter(t, mnt, "setsid", "python3", "-c", lockProgram)
		program(`f = os.open("slots", os.O_RDWR); os.pread(f, 9, 0); lock = lambda byte: fcntl.lockf(f, fcntl.LOCK_EX, 1, byte)`, "ok")
		return program
	}
	holder, server, neighbour, waiter, rival := start(s.mnt), start(s.mnt), start(s.mnt), start(s.mnt), start(s.other)
	holder("lock(0)", "ok")
	neighbour("lock(1)", "ok")
	server(`ours, its = socket.socketpair(); worker = os.fork()`+
		`; worker or (ours.close(), lock(2), its.send(b"x"), its.recv(1), os._exit(0)); ours.recv(1)`, "ok")
	rival("lock(3)", "ok")
	waiter("(child := os.fork()) or (lock(3), os._exit(0))", "ok")
	saysEventually(t, c, []string{"WAITING", "true"}, "locks", s.other+"/slots")

	pid := s.process(t).PID
	stopProcess(t, pid)
	rival("lock(0); lock(2)", "ok")
	must(t, syscall.Kill(pid, syscall.SIGCONT))
	saysEventually(t, c, []string{"locks", "/slots"}, "lost", s.mnt)
	neighbour(`os.pread(f, 9, 0); open("result", "w").close(); fcntl.lockf(f, fcntl.LOCK_UN, 1, 1)`, "ok")
	holder("os.pread(f, 9, 0)", ioError) // although the kernel has that page
	rival("os.close(f)", "ok")
	waiter("print(os.waitpid(child, 0)[1], 'is its status')", "0 is its status")
	server("lock(2); os.kill(worker, 9); os.wait(); lock(0)", "ok")
	holder("os.close(f)", ioError)
}
