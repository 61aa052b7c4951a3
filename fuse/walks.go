package fuse

import (
	"bytes"
	"slices"
	"strconv"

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

// inCall reports whether a thread that waits for us is in one of these calls. False: it is not, or that cannot be seen.
func inCall(thread uint32, calls []int) bool { return isCall(currentCall(thread), calls) }

// currentCall returns a thread's line of /proc/PID/syscall, or nil if it shows no call.
func currentCall(thread uint32) []byte {
	line, _ := readCall(thread)
	return line
}

func readCall(thread uint32) (line []byte, running bool) {
	if thread == 0 {
		return nil, false
	}
	b := make([]byte, 256)
	n, err := callFiles.read(thread, b)
	if running = bytes.HasPrefix(b, []byte("running")); err != nil || running {
		return nil, running
	}
	return b[:n], false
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
