package fuse_test

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	raw "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/integration/leash"
)

// What no FUSE daemon can do, shown with a scripted file system that lets the kernel cache no name
// and no attribute (docs/internals/kernel.md, P1-P7).

// recorder has a directory "d" and a file "f" of two pages, and records the requests about them.
type recorder struct {
	raw.RawFileSystem
	dir       string
	openFlags uint32
	options   []string
	onWrite   func()
	onStatfs  func()
	read      requestCounter

	mu       sync.Mutex
	requests []string
}

const recordedDir, recordedFile = 2, 3

func runRecorder(t *testing.T, r *recorder) *recorder {
	t.Helper()
	if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs /dev/fuse and root")
	}
	r.RawFileSystem, r.dir = raw.NewDefaultRawFileSystem(), leash.Dir(t, "mnt")
	srv, err := raw.NewServer(r, r.dir, &raw.MountOptions{DirectMountStrict: true, Options: r.options,
		Debug: true, Logger: log.New(&r.read, "", 0)})
	must(t, err)
	go srv.Serve()
	g, err := guard.Start(r.dir)
	must(t, err)
	t.Cleanup(func() {
		defer g.End()
		if err := unix.Unmount(r.dir, unix.MNT_FORCE|unix.MNT_DETACH); !errors.Is(err, unix.EINVAL) { // by the test
			must(t, err)
		}
	})
	return r
}

// requestCounter counts the lines that go-fuse logs for requests, also for those it does not know.
// It tells threads apart, since signals and other programs on the machine cause requests too.
type requestCounter struct {
	mu    sync.Mutex
	lines []string
}

func (c *requestCounter) Write(line []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lines = append(c.lines, string(line))
	return len(line), nil
}

// requestsOf includes the unknown requests, whose lines name no thread.
func (r *recorder) requestsOf(thread int) (n int) {
	r.read.mu.Lock()
	defer r.read.mu.Unlock()
	for _, line := range r.read.lines {
		ours := strings.HasPrefix(line, "rx ") && strings.HasSuffix(line, fmt.Sprintf(" p%d\n", thread))
		if ours || strings.HasPrefix(line, "parseRequest") {
			n++
		}
	}
	return n
}

// forgetRequests starts the counts of requestsOf anew.
func (r *recorder) forgetRequests() {
	r.read.mu.Lock()
	defer r.read.mu.Unlock()
	r.read.lines = nil
}

func (r *recorder) note(request string) raw.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.requests = append(r.requests, request)
	return raw.OK
}

// expectRequests checks the requests that fn causes.
func (r *recorder) expectRequests(t *testing.T, fn func(), want ...string) {
	t.Helper()
	r.mu.Lock()
	r.requests = nil
	r.mu.Unlock()
	fn()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(r.requests, want) {
		t.Errorf("requests %q, want %q", r.requests, want)
	}
}

func (r *recorder) open(t *testing.T, flags int) int {
	t.Helper()
	fd, err := unix.Open(r.dir+"/f", flags|unix.O_CLOEXEC, 0)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Close(fd)) })
	return fd
}

func recordedAttr(node uint64) raw.Attr {
	if node == recordedFile {
		return raw.Attr{Ino: node, Mode: unix.S_IFREG | 0o644, Nlink: 1, Size: 8192}
	}
	return raw.Attr{Ino: node, Mode: unix.S_IFDIR | 0o755, Nlink: 2}
}

func (r *recorder) Lookup(_ <-chan struct{}, _ *raw.InHeader, name string, out *raw.EntryOut) raw.Status {
	out.NodeId = map[string]uint64{"d": recordedDir, "f": recordedFile}[name]
	out.Attr = recordedAttr(out.NodeId)
	return r.note("LOOKUP")
}

func (r *recorder) GetAttr(_ <-chan struct{}, in *raw.GetAttrIn, out *raw.AttrOut) raw.Status {
	out.Attr = recordedAttr(in.NodeId)
	return r.note("GETATTR")
}

func (r *recorder) Open(_ <-chan struct{}, _ *raw.OpenIn, out *raw.OpenOut) raw.Status {
	out.OpenFlags = r.openFlags
	return r.note("OPEN")
}

func (r *recorder) Read(_ <-chan struct{}, in *raw.ReadIn, _ []byte) (raw.ReadResult, raw.Status) {
	return raw.ReadResultData(make([]byte, in.Size)), r.note("READ")
}

func (r *recorder) Write(_ <-chan struct{}, in *raw.WriteIn, data []byte) (uint32, raw.Status) {
	if r.onWrite != nil {
		r.onWrite()
	}
	return uint32(len(data)), r.note(fmt.Sprintf("WRITE %d+%d", in.Offset, len(data)))
}

func TestFactP1MappedPagesAreUsedWithoutRequests(t *testing.T) {
	r := runRecorder(t, &recorder{})
	fd := r.open(t, unix.O_RDWR)
	page, err := unix.Mmap(fd, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, unix.Munmap(page)) }()
	_, err = unix.Pread(fd, make([]byte, 8192), 0)
	must(t, err)
	r.expectRequests(t, func() { page[7]++ })
	r.expectRequests(t, func() { must(t, unix.Msync(page, unix.MS_SYNC)) }, "WRITE 0+4096")
}

func TestFactP2CachedWriteIsVisibleBeforeItsReply(t *testing.T) {
	arrived, reply, done := make(chan struct{}), make(chan struct{}), make(chan error)
	r := runRecorder(t, &recorder{onWrite: func() { close(arrived); <-reply }})
	fd, got := r.open(t, unix.O_RDWR), make([]byte, 1)
	go func() { _, err := unix.Pwrite(fd, slices.Repeat([]byte{1}, 4096), 0); done <- err }()
	<-arrived
	_, err := unix.Pread(fd, got, 0)
	close(reply)
	must(t, err)
	must(t, <-done)
	expect(t, "the byte that is read meanwhile", got[0], byte(1))
}

func TestFactP3HandleIsMappableOrWritesInOnePiece(t *testing.T) {
	direct := runRecorder(t, &recorder{openFlags: raw.FOPEN_DIRECT_IO}).open(t, unix.O_RDWR)
	_, err := unix.Mmap(direct, 0, 4096, unix.PROT_READ, unix.MAP_SHARED)
	expect(t, "mapping a direct handle without DIRECT_IO_ALLOW_MMAP", err, error(unix.ENODEV))

	r := runRecorder(t, &recorder{})
	cached := r.open(t, unix.O_RDWR)
	r.expectRequests(t, func() {
		_, err := unix.Pwrite(cached, make([]byte, 10), 4090)
		must(t, err)
	}, "WRITE 4090+6", "WRITE 4096+4")
}

func TestFactP4AppendPositionIsChosenBeforeTheRequest(t *testing.T) {
	for _, flags := range []uint32{0, raw.FOPEN_DIRECT_IO} {
		r := runRecorder(t, &recorder{openFlags: flags})
		fd := r.open(t, unix.O_WRONLY|unix.O_APPEND)
		r.expectRequests(t, func() {
			_, err := unix.Write(fd, []byte("x"))
			must(t, err)
			at, err := unix.Seek(fd, 0, io.SeekCurrent)
			must(t, err)
			expect(t, "the position", at, int64(8193))
		}, "WRITE 8192+1")
	}
}

func TestFactP5GetcwdSendsNoRequest(t *testing.T) {
	r := runRecorder(t, &recorder{})
	t.Chdir(r.dir + "/d")
	r.expectRequests(t, func() {
		cwd, err := unix.Getwd()
		must(t, err)
		expect(t, "getcwd", cwd, r.dir+"/d")
	})
}

func TestFactP6FchmodGoesByTheCachedOwner(t *testing.T) {
	r := runRecorder(t, &recorder{options: []string{"default_permissions"}})
	fd, result := r.open(t, unix.O_RDONLY), make(chan error)
	r.expectRequests(t, func() {
		go func() {
			runtime.LockOSThread() // the thread ends with the goroutine
			result <- cmp.Or(unix.Setfsuid(1000), unix.Fchmod(fd, 0o600))
		}()
		expect(t, "fchmod with expired attributes", <-result, error(unix.EPERM))
	})
}

func TestFactP7SpliceAndCopyDoNotRevalidate(t *testing.T) {
	r := runRecorder(t, &recorder{})
	fd, pipe := r.open(t, unix.O_RDWR), make([]int, 2)
	must(t, unix.Pipe2(pipe, unix.O_CLOEXEC))
	defer func() { must(t, cmp.Or(unix.Close(pipe[0]), unix.Close(pipe[1]))) }()
	_, err := unix.Pread(fd, make([]byte, 8192), 0)
	must(t, err)
	var start, end int64 = 0, 8192
	r.expectRequests(t, func() {
		n, err := unix.CopyFileRange(fd, &end, fd, &start, 1, 0)
		must(t, err)
		expect(t, "bytes copied from the cached end", n, 0)
	})
	_, err = unix.Splice(fd, &start, pipe[1], nil, 1, 0)
	must(t, err)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.requests) > 0 {
		t.Skipf("this kernel revalidates before a splice, as those before 6.5 do: %q", r.requests)
	}
}
