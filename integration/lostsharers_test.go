package integration

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

// sharersPrelude lets a lockProgram start daemons. A daemon evaluates what the returned function sends it.
const sharersPrelude = `
import ctypes, fcntl, mmap, os, socket, struct, threading
libc = ctypes.CDLL(None)
def daemon(main_thread_ends=False):
    ours, its = socket.socketpair()
    if os.fork() == 0:
        os.setsid(), ours.close()
        def serve():
            while line := its.recv(999):
                try:
                    eval(line), its.send(b"done")
                except OSError as e:
                    its.send(e.strerror.encode())
            os._exit(0)
        if os.fork() == 0:
            if main_thread_ends:
                threading.Thread(target=serve).start(), libc.syscall({"x86_64": 60, "aarch64": 93}[os.uname().machine], 0)
            serve()
        os._exit(0)
    os.wait(), its.close()
    return lambda line: (ours.send(line.encode()), print(ours.recv(999)))
def in_thread(call, *args):
    thread = threading.Thread(target=call, args=args)
    thread.start(), thread.join()
def flocked():
    fcntl.flock(fd := os.open("lock", os.O_RDWR), fcntl.LOCK_EX)
    return fd
def ofd_locked():
    fcntl.fcntl(fd := os.open("lock", os.O_RDWR), fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0))
    return fd
def change(): open("guarded", "w").close()
`

func TestALostLockGoesByTheOpenFile(t *testing.T) {
	harness.Need(t, "python3")
	c := harness.Up(t, harness.Args("--osds", "1"))
	type program = func(line, want string)
	// A story calls lose when its programs are ready.
	for name, story := range map[string]func(t *testing.T, first, second program, lose func()){
		"the starter opens the file again": func(_ *testing.T, starter, _ program, lose func()) {
			starter(`f = flocked(); holder = daemon(); os.close(f); in_thread(os.open, "lock", os.O_RDWR)`, "ok")
			lose()
			starter(`holder("change()")`, ioError)
			starter("change()", "ok")
		},
		"the starter of an OFD lock opens the file again": func(_ *testing.T, starter, _ program, lose func()) {
			starter(`f = ofd_locked(); holder = daemon(); os.close(f); os.open("lock", os.O_RDWR)`, "ok")
			lose()
			starter(`holder("change()")`, ioError)
			starter("change()", "ok")
		},
		"the starter closes the file after the loss": func(_ *testing.T, starter, _ program, lose func()) {
			starter(`f = flocked(); holder = daemon()`, "ok")
			lose()
			starter(`copy = os.dup(f); libc.close(f); change()`, ioError)
			starter(`libc.close(copy); change()`, "ok")
			starter(`holder("change()")`, ioError)
		},
		"the starter closes the file and opens it again": func(_ *testing.T, starter, _ program, lose func()) {
			starter(`f = ofd_locked(); holder = daemon()`, "ok")
			lose()
			starter(`libc.close(f); os.open("lock", os.O_RDWR); change()`, "ok")
			starter(`holder("change()")`, ioError)
		},
		"the starter leaves the file to a new daemon": func(_ *testing.T, starter, _ program, lose func()) {
			starter(`f = flocked()`, "ok")
			lose()
			starter(`holder = daemon(); libc.close(f); change()`, "ok")
			starter(`holder("change()")`, ioError)
		},
		"the starter keeps only a mapping": func(_ *testing.T, starter, _ program, lose func()) {
			starter(`f = flocked(); holder = daemon(); libc.mmap(None, 4096, 1, 1, f, 0)`, "ok")
			lose()
			starter(`libc.close(f); change()`, ioError)
		},
		"the daemon has only a mapping": func(_ *testing.T, starter, reader program, lose func()) {
			starter(`f = flocked(); libc.mmap(None, 4096, 1, 1, f, 0); os.close(f); holder = daemon()`, "ok")
			reader(`view = mmap.mmap(os.open("lock", os.O_RDONLY), 4, prot=mmap.PROT_READ)`, "ok")
			lose()
			starter(`holder("change()")`, ioError)
			reader("change()", "ok")
		},
		"the daemon's main thread has ended": func(_ *testing.T, starter, _ program, lose func()) {
			starter(`f = flocked(); holder = daemon(main_thread_ends=True); os.close(f)`, "ok")
			lose()
			starter(`holder("change()")`, ioError)
		},
		"a stranger maps a file after the holder": func(_ *testing.T, holder, stranger program, lose func()) {
			holder(`flocked()`, "ok")
			lose()
			holder(`pages = mmap.mmap(os.open("data", os.O_RDWR), 4)`, "ok")
			stranger(`later = mmap.mmap(os.open("data", os.O_RDWR), 4)`, "ok")
			holder(`pages[:] = b"late"; pages.flush()`, ioError)
		},
		"a stranger is a daemon too": func(_ *testing.T, starter, other program, lose func()) {
			starter(`f = flocked(); holder = daemon(); os.close(f)`, "ok")
			other(`f = os.open("lock", os.O_RDWR); stranger = daemon(); os.close(f)`, "ok")
			lose()
			other(`stranger("change()")`, "done")
			starter(`holder("change()")`, ioError)
		},
		"a server receives the descriptor": func(_ *testing.T, starter, _ program, lose func()) {
			starter(`x, y = socket.socketpair(); server = daemon(); f = flocked()`, "ok")
			lose()
			starter(`server("change()"); socket.send_fds(x, [b"x"], [f])`, "done")
			starter(`server("socket.recv_fds(y, 1, 1), change()")`, ioError)
		},
		"a server has received the descriptor of a POSIX lock": func(_ *testing.T, locker, _ program, lose func()) {
			locker(`x, y = socket.socketpair(); server = daemon(); f = os.open("lock", os.O_RDWR)`, "ok")
			locker(`fcntl.lockf(f, fcntl.LOCK_EX | fcntl.LOCK_NB); socket.send_fds(x, [b"x"], [f])`, "ok")
			locker(`server("socket.recv_fds(y, 1, 1)")`, "done")
			lose()
			locker(`server("change()")`, "done")
			locker("change()", ioError)
		},
		"a server has received the descriptor of an OFD lock": func(_ *testing.T, locker, _ program, lose func()) {
			locker(`x, y = socket.socketpair(); server = daemon(); socket.send_fds(x, [b"x"], [ofd_locked()])`, "ok")
			locker(`server("socket.recv_fds(y, 1, 1)")`, "done")
			lose()
			locker(`server("change()")`, ioError)
			locker("change()", ioError)
		},
		"a stranger stores to a file that the holder has open": func(t *testing.T, holder, stranger program, lose func()) {
			needsWaitingUnmap(t)
			holder(`data = os.open("data", os.O_RDWR); flocked()`, "ok")
			stranger(`pages = mmap.mmap(os.open("data", os.O_RDWR), 4)`, "ok")
			lose()
			stranger(`pages[:] = b"mine"; pages.flush()`, "ok")
			// The kernel writes back through the handle that was mapped last.
			holder(`pages = mmap.mmap(data, 4)`, "ok")
			stranger(`later = mmap.mmap(os.open("data", os.O_RDWR), 4)`, "ok")
			holder(`pages[:] = b"late"; libc.munmap(ctypes.byref(ctypes.c_char.from_buffer(pages)), 4096)`, "ok")
			stranger("later.flush()", ioError)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := survivor{Cluster: c, mnt: c.Mount()}
			dir, err := os.MkdirTemp(s.mnt, "story")
			must(t, err)
			sh(t, dir, "echo kept >lock; echo kept >data; sync -f .")
			start := func() program { return startInterpreter(t, dir, "setsid", "python3", "-c", sharersPrelude+lockProgram) }
			story(t, start(), start(), func() {
				c.Must("blocklist", "add", s.process(t).Client)
				saysEventually(t, c, []string{"can change nothing"}, "lost", s.mnt)
			})
		})
	}
}

func needsWaitingUnmap(t *testing.T) {
	var system unix.Utsname
	var major, minor int
	must(t, unix.Uname(&system))
	_, err := fmt.Sscanf(unix.ByteSliceToString(system.Release[:]), "%d.%d", &major, &minor)
	must(t, err)
	if major < 6 || major == 6 && minor < 16 {
		t.Skip("munmap does not wait for the write-back before Linux 6.16")
	}
}
