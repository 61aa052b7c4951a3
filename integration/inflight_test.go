package integration

import (
	"bytes"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func withOneRank(t *testing.T) survivor {
	c := harness.Up(t, harness.Args("--osds", "1", "--ranks", "1", "--standbys", "0"))
	return survivor{c, c.Mount("-o", "restart"), c.Mount()}
}

// crashDuring runs a Python program on the file f, which has 8 MiB of "A". The program's one call of `go`
// returns when a daemon has stopped. The mount process is killed when its list of waits names the given
// request. The result is the program's output, which ends with the errno of a failed call.
func (s survivor) crashDuring(t *testing.T, daemon, request, program string) string {
	sh(t, s.other, `head -c 8M /dev/zero | tr '\0' A | dd of=f conv=fsync status=none`)
	const prelude = `import ctypes, errno, fcntl, mmap, os, sys
sys.excepthook = lambda kind, e, trace: print(errno.errorcode.get(getattr(e, "errno", 0), e))
def go(): open(sys.argv[1], "w").close(), input()
def punch(): return ctypes.CDLL(None).fallocate(fd, 3, ctypes.c_long(0), ctypes.c_long(4096))
M, fd = 1 << 20, os.open("f", os.O_RDWR)
`
	ready := t.TempDir() + "/ready"
	cmd := exec.CommandContext(t.Context(), "python3", "-c", prelude+program, ready)
	var out bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.mnt, &out, &out
	in, err := cmd.StdinPipe()
	must(t, err)
	must(t, cmd.Start())
	testkit.Await(t, "the program is ready", func() error { return syscall.Access(ready, 0) })

	old, stopped := s.process(t), s.Proc(daemon).PID
	sigstop(t, stopped)
	_, err = in.Write([]byte("\n"))
	must(t, err)
	testkit.Await(t, request+" waits", func() bool { return strings.Contains(s.Must("daemon", s.mnt, "waits", "--json"), request) })
	must(t, syscall.Kill(old.PID, syscall.SIGKILL))
	must(t, syscall.Kill(stopped, syscall.SIGCONT))
	if err := cmd.Wait(); err != nil && out.Len() == 0 {
		t.Fatal(err)
	}
	return strings.Join(strings.Fields(out.String()), " ")
}

// What may have reached the OSDs is repeated only under a lock, since another host may have written over it.
func TestACrashRepeatsAChangeOfDataOnlyUnderALock(t *testing.T) {
	need(t, "python3")
	s := withOneRank(t)
	const lock, warmUp = "fcntl.flock(fd, fcntl.LOCK_EX); ", "punch(); os.pwrite(fd, b'A', 0); os.fsync(fd); "
	const call = "go(); print(punch())"
	for program, want := range map[string]string{warmUp + call: "-1", lock + warmUp + call: "0"} {
		if got := s.crashDuring(t, "osd.0", "FALLOCATE", program); got != want {
			t.Errorf("%s: got %q, want %q", program, got, want)
		}
	}
}

func TestACrashDuringATruncationLosesNoStore(t *testing.T) {
	need(t, "python3")
	s := withOneRank(t)
	for _, size := range []string{"6*M", "12*M"} {
		program := `
for i in range(4): os.pwrite(fd, b"C" * M, i * M)
os.fsync(fd); m = mmap.mmap(fd, M); m[0:4] = b"BBBB"
os.chmod("f", 0o4644) # which leaves every truncation to the rank
go(); os.ftruncate(fd, SIZE); m.flush(); print(os.fstat(fd).st_size == SIZE)`
		// The kernel's SETATTR first waits for the write-back of the store, which a crash may lose.
		if got := s.crashDuring(t, "mds.a", "rank 0: setattr", strings.ReplaceAll(program, "SIZE", size)); got != "True" {
			t.Errorf("a truncation to %s: %s", size, got)
		}
		sh(t, s.other, `test $(head -c 4 f) = BBBB; rm f`)
		s.Must("sync", s.mnt)
	}
}
