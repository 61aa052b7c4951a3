package thread

import (
	"bytes"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/perm"
)

func dirOf(thread uint32) string { return "/proc/" + strconv.Itoa(int(thread)) }

// Killed reports whether a thread has a SIGKILL pending, or is gone. The kernel reports any signal, Go's
// preemption included, and only once (F16). The safe answer is false: the request goes on.
func Killed(thread uint32) bool {
	status, err := os.ReadFile(dirOf(thread) + "/status")
	if err != nil {
		return thread != 0 && os.IsNotExist(err)
	}
	return hasKill(status, "SigPnd:") || hasKill(status, "ShdPnd:")
}

func field(status []byte, name string) string {
	_, rest, _ := bytes.Cut(status, []byte("\n"+name))
	line, _, _ := bytes.Cut(rest, []byte("\n"))
	return string(bytes.TrimSpace(line))
}

func hasKill(status []byte, name string) bool {
	set, err := strconv.ParseUint(field(status, name), 16, 64)
	return err == nil && set&(1<<(unix.SIGKILL-1)) != 0
}

// Process returns the process of a thread, and its parent. The safe answer is 0, which owns nothing.
func Process(thread uint32) (process, parent uint32) {
	status, err := os.ReadFile(dirOf(thread) + "/status")
	if err != nil {
		return 0, 0
	}
	return number(status, "Tgid:"), number(status, "PPid:")
}

func number(status []byte, name string) uint32 {
	n, err := strconv.ParseUint(field(status, name), 10, 32)
	if err != nil {
		return 0
	}
	return uint32(n)
}

// IDs returns the ids with which a thread uses files now. The safe answer is the invalid id, -1.
func IDs(thread uint32) (uid, gid uint32) { return perm.HostIDs(thread) }

// Runs reports whether a thread belongs to a program of one of these names. The safe answer is false, since the
// mount only does extra work for such programs.
func Runs(thread uint32, programs ...string) bool {
	name, err := os.ReadFile(dirOf(thread) + "/comm")
	return err == nil && slices.Contains(programs, strings.TrimSuffix(string(name), "\n"))
}

// MayHaveArgument reports whether an argument of a thread's program matches. The safe answer is true.
func MayHaveArgument(thread uint32, match func(string) bool) bool {
	line, err := os.ReadFile(dirOf(thread) + "/cmdline")
	return err != nil || slices.ContainsFunc(strings.Split(string(line), "\x00"), match)
}

// slowLookups are the kernel functions in which a walk sleeps when it has found no valid dentry.
var slowLookups = []string{"lookup_slow", "walk_component", "path_lookupat", "d_alloc_parallel", "rwsem_down_read"}

// MissedDentryCache reports whether a thread of this process sleeps in such a function. The safe answer is
// false: the mount waits for the walk to end.
func MissedDentryCache(own uint32) bool {
	at, err := os.ReadFile("/proc/self/task/" + strconv.Itoa(int(own)) + "/wchan")
	return err == nil && slices.ContainsFunc(slowLookups, func(f string) bool { return bytes.Contains(at, []byte(f)) })
}
