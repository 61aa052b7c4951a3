package inotify

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// FUSE is not told of watches, but /proc/PID/fdinfo lists them. Each search is followed by a pause of so
// many times its CPU time. The callers of the mount are searched more often, since adding a watch usually
// takes a request.
const (
	allPause    = 350
	callerPause = 50
	minPause    = 250 * time.Millisecond
	minAllPause = time.Second
)

// Handle is the kernel's file handle of a watched inode.
type Handle struct {
	Node       uint64
	Generation uint32
}

// FileHandle returns it for open_by_handle_at(2).
func (h Handle) FileHandle() unix.FileHandle {
	const withoutParent = 0x81 // FILEID_INO64_GEN
	var b []byte
	for _, word := range []uint32{uint32(h.Node >> 32), uint32(h.Node), h.Generation} {
		b = binary.NativeEndian.AppendUint32(b, word)
	}
	return unix.NewFileHandle(withoutParent, b)
}

// search is the result of one.
type search struct {
	handles  map[Handle]bool
	complete bool // it has covered all processes
	began    time.Time
}

// finder searches for the watches on one file system.
type finder struct {
	device  []byte             // as fdinfo shows it
	callers [256]atomic.Uint32 // threads, by hash
}

func newFinder(dev uint64) *finder {
	const minorBits = 20
	return &finder{device: fmt.Appendf(nil, " sdev:%x ", unix.Major(dev)<<minorBits|unix.Minor(dev))}
}

func (f *finder) noteCaller(thread uint32) {
	if slot := &f.callers[thread%uint32(len(f.callers))]; slot.Load() != thread {
		slot.Store(thread)
	}
}

// takeCallers returns the threads that have sent requests since the last call.
func (f *finder) takeCallers() (threads []string) {
	for i := range f.callers {
		if thread := f.callers[i].Swap(0); thread != 0 {
			threads = append(threads, strconv.FormatUint(uint64(thread), 10))
		}
	}
	return threads
}

func (f *finder) run(ctx context.Context, results chan<- search) {
	runtime.LockOSThread() // to measure its CPU time
	defer runtime.UnlockOSThread()
	var allDue, callersDue time.Time
	for ; ctx.Err() == nil; time.Sleep(minPause) {
		s := search{handles: map[Handle]bool{}, began: time.Now()}
		used := threadTime()
		switch {
		case s.began.After(allDue):
			s.complete = true
			f.searchIn(processes(), s.handles)
			allDue = s.began.Add(max(minAllPause, allPause*(threadTime()-used)))
		case s.began.After(callersDue):
			f.searchIn(f.takeCallers(), s.handles)
			callersDue = s.began.Add(callerPause * (threadTime() - used))
		}
		if s.complete || len(s.handles) > 0 {
			select {
			case results <- s:
			case <-ctx.Done():
			}
		}
	}
}

func threadTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // every kernel has this clock
	return time.Duration(t.Nano())
}

// processes lists the ids of all that can be seen.
func processes() (pids []string) {
	eachName("/proc", func(_ int, name string) {
		if name[0] >= '1' && name[0] <= '9' {
			pids = append(pids, name)
		}
	})
	return pids
}

// eachName lists a directory of /proc. Errors mean that its process has ended, or may not be inspected.
func eachName(path string, visit func(dir int, name string)) {
	dir, err := unix.Open(path, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer func() { _ = unix.Close(dir) }() // it was only read
	var buf [4096]byte
	for {
		n, err := unix.ReadDirent(dir, buf[:])
		if err != nil || n == 0 {
			return
		}
		_, _, names := unix.ParseDirent(buf[:n], -1, nil)
		for _, name := range names {
			visit(dir, name)
		}
	}
}

func (f *finder) searchIn(pids []string, found map[Handle]bool) {
	const link = "anon_inode:inotify"
	var target [len(link) + 1]byte
	for _, pid := range pids {
		eachName("/proc/"+pid+"/fd", func(dir int, fd string) {
			if n, err := unix.Readlinkat(dir, fd, target[:]); err != nil || string(target[:n]) != link {
				return
			}
			if info, err := os.ReadFile("/proc/" + pid + "/fdinfo/" + fd); err == nil { // else it was closed
				f.parse(info, found)
			}
		})
	}
}

func (f *finder) parse(fdinfo []byte, found map[Handle]bool) {
	var b [12]byte
	for line := range bytes.Lines(fdinfo) {
		fields, digits, _ := bytes.Cut(bytes.TrimSpace(line), []byte("f_handle:"))
		if !bytes.Contains(fields, f.device) || len(digits) != hex.EncodedLen(len(b)) {
			continue
		}
		if _, err := hex.Decode(b[:], digits); err == nil {
			word := binary.NativeEndian.Uint32
			found[Handle{Node: uint64(word(b[0:]))<<32 | uint64(word(b[4:])), Generation: word(b[8:])}] = true
		}
	}
}
