package fuse_test

import (
	"encoding/binary"
	"sync/atomic"
	"testing"

	raw "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

// Facts about the size that the kernel believes in (docs/internals/kernel.md, S1-S3). client/internal/kernelcache is built on them.

// sized is one file, "f", whose GETATTRs are answered by ask.
func sized(t *testing.T, ask func() uint64) (s *script, id uint64) {
	s = runScript(t, false)
	s.mu.Lock()
	s.size = ask
	s.mu.Unlock()
	return s, s.add(1, "f", false)
}

// sizeOf is the size that the kernel shows, after it asked or without.
func (s *script) sizeOf(t *testing.T, sync int) uint64 {
	t.Helper()
	var x unix.Statx_t
	must(t, unix.Statx(unix.AT_FDCWD, s.path("f"), sync, unix.STATX_SIZE, &x))
	return x.Size
}

func (s *script) Read(_ <-chan struct{}, in *raw.ReadIn, _ []byte) (raw.ReadResult, raw.Status) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked["READ"]++
	return raw.ReadResultData(make([]byte, min(uint64(in.Size), 100))), raw.OK
}

// S1: the attributes in an answer are ignored when another one was taken in since the kernel asked. Who asked
// is shown them all the same.
func TestFactS1AnAnswerOvertakenIsIgnored(t *testing.T) {
	came, release := make(chan struct{}), make(chan struct{})
	var asked atomic.Int32
	s, _ := sized(t, func() uint64 {
		if asked.Add(1) == 1 {
			close(came)
			<-release
			return 10
		}
		return 5
	})
	first := make(chan uint64)
	go func() { first <- s.sizeOf(t, unix.AT_STATX_FORCE_SYNC) }()
	<-came
	expect(t, "the second answer", s.sizeOf(t, unix.AT_STATX_FORCE_SYNC), uint64(5))
	close(release)
	expect(t, "the first answer, to who asked", <-first, uint64(10))
	expect(t, "what the kernel believes", s.sizeOf(t, unix.AT_STATX_DONT_SYNC), uint64(5))
}

// S2: NOTIFY_STORE makes a file longer before it looks at what is to be stored. S3: a READ that ends early
// makes it shorter.
func TestFactS2AStoreMakesAFileLonger(t *testing.T) {
	var size atomic.Uint64
	size.Store(10)
	s, id := sized(t, size.Load)
	expect(t, "the size at first", s.sizeOf(t, unix.AT_STATX_FORCE_SYNC), uint64(10))
	nothing, err := unix.Mmap(-1, 0, 1, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	must(t, err)
	defer unix.Munmap(nothing)
	b := make([]byte, 16+24)
	binary.NativeEndian.PutUint32(b[0:], uint32(len(b)+1))
	binary.NativeEndian.PutUint32(b[4:], 4) // FUSE_NOTIFY_STORE
	binary.NativeEndian.PutUint64(b[16:], id)
	binary.NativeEndian.PutUint64(b[24:], 4095)
	binary.NativeEndian.PutUint32(b[32:], 1)
	_, err = unix.Writev(s.fd, [][]byte{b, nothing})
	expect(t, "a store of what cannot be read", err, error(unix.EFAULT))
	expect(t, "the size after it", s.sizeOf(t, unix.AT_STATX_DONT_SYNC), uint64(4096))

	size.Store(4096)
	fd, err := unix.Open(s.path("f"), unix.O_RDONLY, 0)
	must(t, err)
	defer unix.Close(fd)
	n, err := unix.Pread(fd, make([]byte, 4096), 0)
	must(t, err)
	expect(t, "READs: the store left no page", s.count("READ"), 1)
	expect(t, "S3: bytes of a read() whose READ ended early", n, 100)
	expect(t, "S3: the size after it", s.sizeOf(t, unix.AT_STATX_DONT_SYNC), uint64(100))
}

func (s *script) SetAttr(_ <-chan struct{}, in *raw.SetAttrIn, out *raw.AttrOut) raw.Status {
	s.mu.Lock()
	steps := s.truncations
	s.mu.Unlock()
	if steps == nil {
		return raw.ENOSYS
	}
	steps <- struct{}{}
	steps <- struct{}{}
	out.Attr = raw.Attr{Ino: in.NodeId, Mode: unix.S_IFREG | 0o644, Nlink: 1, Size: in.Size}
	return raw.OK
}

// S4: no reply changes the size while a truncation is parked. Recent kernels do not even show it to
// the stat that asked.
func TestFactS4RepliesBesideATruncationAreIgnored(t *testing.T) {
	var size atomic.Uint64
	size.Store(10)
	s, _ := sized(t, size.Load)
	expect(t, "the size at first", s.sizeOf(t, unix.AT_STATX_FORCE_SYNC), uint64(10))
	steps, done := make(chan struct{}), make(chan error)
	s.mu.Lock()
	s.truncations = steps
	s.mu.Unlock()
	go func() { done <- unix.Truncate(s.path("f"), 30) }()
	<-steps
	size.Store(20)
	t.Log("a stat that was answered 20 shows", s.sizeOf(t, unix.AT_STATX_FORCE_SYNC))
	expect(t, "what the kernel believes", s.sizeOf(t, unix.AT_STATX_DONT_SYNC), uint64(10))
	<-steps
	must(t, <-done)
}
