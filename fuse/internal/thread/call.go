package thread

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Permissions of a busy directory. The kernel checks them by the attributes that it has, and while other hosts
// create files in a directory it may have none: its times and counts change all the time. So it asks before each
// open, create and removal there, to look at mode and owner alone, and its question is the same as that of a stat. What
// the thread that waits for the answer is doing tells the two apart (docs/internals/kernel.md, N7).

// walks are system calls that show no attributes to their caller: what they make the kernel ask is about permissions.
var walks = append([]int{unix.SYS_OPENAT, unix.SYS_OPENAT2, unix.SYS_MKDIRAT, unix.SYS_MKNODAT, unix.SYS_UNLINKAT, unix.SYS_LINKAT, unix.SYS_SYMLINKAT,
	unix.SYS_RENAMEAT, unix.SYS_RENAMEAT2, unix.SYS_FACCESSAT, unix.SYS_FACCESSAT2, unix.SYS_CHDIR, unix.SYS_EXECVE}, oldWalks...)

// seeks show nothing but the size that the kernel believes in.
var seeks = []int{unix.SYS_LSEEK}

var chowns = append([]int{unix.SYS_FCHOWN, unix.SYS_FCHOWNAT}, oldChowns...)

// copyUps may make overlayfs copy a file up, and change no owner otherwise. A 32-bit program has other numbers, so
// those of its chowns are left out.
var copyUps = slices.DeleteFunc(slices.Concat(walks, oldChanges, []int{
	unix.SYS_UTIMENSAT, unix.SYS_TRUNCATE, unix.SYS_FCHMOD, unix.SYS_FCHMODAT, unix.SYS_FCHMODAT2,
	unix.SYS_SETXATTR, unix.SYS_LSETXATTR, unix.SYS_FSETXATTR, unix.SYS_SETXATTRAT,
	unix.SYS_REMOVEXATTR, unix.SYS_LREMOVEXATTR, unix.SYS_FREMOVEXATTR, unix.SYS_REMOVEXATTRAT,
}), func(call int) bool { return slices.Contains(chownsOf32Bits, call) })

// chownsOf32Bits are those of i386 and ARM.
var chownsOf32Bits = []int{16, 95, 182, 198, 207, 212, 298, 325}

// stacksVisible is false without CAP_SYS_ADMIN, and on kernels without CONFIG_STACKTRACE.
var stacksVisible = sync.OnceValue(func() bool {
	_, err := os.ReadFile("/proc/self/stack")
	return err == nil
})

// ChecksPermission reports whether a thread waits for a GETATTR only to check a permission (N7). The safe
// answer is false. The system call cannot tell for a stat, which also checks the directories of its path.
func ChecksPermission(thread uint32) bool {
	call, _ := readCall(thread)
	if isCall(call, walks) {
		return true
	}
	// Until the thread sleeps, some kernels show the stack of its previous request.
	if call == nil || !stacksVisible() {
		return false
	}
	stack, err := stackFiles.read(thread, 1024)
	return err == nil && bytes.Contains(stack, []byte(" fuse_permission+"))
}

// Seeks reports whether a thread waits in lseek. If that cannot be seen, it counts as reading.
func Seeks(thread uint32) bool {
	call, _ := readCall(thread)
	return isCall(call, seeks)
}

// Call returns the number and arguments of the system call in which a thread waits. The safe answer is "",
// which may be any call.
func Call(thread uint32) string {
	call, _ := readCall(thread)
	return string(call)
}

// Chowns tells chown(-1, -1) from a write that clears set-id bits. Both arrive as a SETATTR of nothing. The
// safe answer is false, which changes nothing.
func Chowns(thread uint32) bool { return waitsIn(thread, chowns) }

// CopiesUp reports whether a thread that changes an owner does so for overlayfs. The safe answer is false.
// Only the kernel's stack shows that for a 32-bit program or an ioctl.
func CopiesUp(thread uint32) bool {
	if waitsIn(thread, copyUps) {
		return true
	}
	if call, _ := readCall(thread); call == nil || !stacksVisible() { // it may show the stack of its previous request
		return false
	}
	stack, err := stackFiles.read(thread, 4096)
	return err == nil && bytes.Contains(stack, []byte(" ovl_copy_up"))
}

// SyncsFileSystem reports whether a thread waits in syncfs(2). The safe answer is false.
func SyncsFileSystem(thread uint32) bool { return waitsIn(thread, []int{unix.SYS_SYNCFS}) }

// OpensForWriting reports whether a thread waits in an openat(2) for writing. The safe answer is false.
func OpensForWriting(thread uint32) bool {
	line := awaitCall(thread)
	if !isCall(line, []int{unix.SYS_OPENAT}) {
		return false
	}
	flags, err := strconv.ParseUint(string(bytes.Fields(line)[3]), 0, 64)
	return err == nil && flags&unix.O_ACCMODE != unix.O_RDONLY
}

func waitsIn(thread uint32, calls []int) bool { return isCall(awaitCall(thread), calls) }

// awaitCall is readCall that gives the thread time to go to sleep for its reply.
func awaitCall(thread uint32) []byte {
	for range 100 {
		if line, running := readCall(thread); !running {
			return line
		}
		time.Sleep(100 * time.Microsecond)
	}
	return nil
}

// WaitsForOFDLock reports whether a thread waits in F_OFD_SETLKW or F_OFD_SETLK. The safe answer is false: the lock then
// counts as its process's. Final is false if a later look may tell more.
func WaitsForOFDLock(thread uint32) (ofd, final bool) {
	line, running := readCall(thread)
	for pause := 20 * time.Microsecond; running && pause < time.Second; pause *= 2 {
		time.Sleep(pause) // it has sent the request and is about to sleep
		line, running = readCall(thread)
	}
	if !isCall(line, []int{unix.SYS_FCNTL}) {
		return false, !running
	}
	command, err := strconv.ParseUint(string(bytes.Fields(line)[2]), 0, 64)
	return err == nil && (uint32(command) == unix.F_OFD_SETLKW || uint32(command) == unix.F_OFD_SETLK), true
}

// readCall returns a thread's line of /proc/PID/syscall, or nil if it shows no call.
func readCall(thread uint32) (line []byte, running bool) {
	if thread == 0 {
		return nil, false
	}
	line, err := callFiles.read(thread, 256)
	running = bytes.HasPrefix(line, []byte("running")) || errors.Is(err, errInExec)
	if err != nil || running {
		return nil, running
	}
	return line, false
}

// isCall judges a line of /proc/PID/syscall: the number of the call, six arguments, stack pointer, program counter. The
// stack of a program of 32 bits, whose calls have other numbers, lies below 4 GiB.
func isCall(line []byte, calls []int) bool {
	f := bytes.Fields(line)
	if len(f) != 9 {
		return false // "running", or "-1": in no system call
	}
	nr, err := strconv.Atoi(string(f[0]))
	if err != nil || !slices.Contains(calls, nr) {
		return false
	}
	sp, err := strconv.ParseUint(string(f[7]), 0, 64)
	return err == nil && sp >= 1<<32
}
