package why

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
)

// A futex in a mapped file is woken only by a thread of the same kernel. No mount sees such a wait, but /proc has its address.

// futexCalls has this machine's number, and those of futex and futex_time64 in 32-bit programs for x86 and Arm.
var futexCalls = []uint64{unix.SYS_FUTEX, 240, 422}

// futexWait explains a thread that waits for a futex in a file of a mount, or returns nil.
func (s *snapshot) futexWait(pid int, thread uint32) *Link {
	call, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/syscall", pid, thread))
	var number, address uint64
	if _, scanErr := fmt.Sscan(string(call), &number, &address); err != nil || scanErr != nil || !slices.Contains(futexCalls, number) {
		return nil
	}
	mappings := proc.SharedMappings(pid)
	at := slices.IndexFunc(mappings, func(x proc.Mapping) bool { return x.From <= address && address < x.To })
	if at < 0 || !s.mayLieOnMount(pid, mappings[at].Dev) {
		return nil
	}
	return &Link{At: "mapped file " + mappings[at].Path,
		What: "has the lock that it waits for; only a process of this host can end that wait, even if another host held the lock",
		Do:   "if other hosts use the file, end the process, and run it without that lock (LMDB: lock=False) or on one host"}
}

// mayLieOnMount counts every overlay, since the mount table does not show where its layers lie.
func (s *snapshot) mayLieOnMount(pid int, dev string) bool {
	if slices.ContainsFunc(s.mounts, func(m *mountState) bool { return m.Dev == dev }) {
		return true
	}
	table, err := localmount.ListFor(pid) // fails once the process has ended
	return err == nil && slices.ContainsFunc(table, func(m localmount.Info) bool { return m.Dev == dev && m.Type == "overlay" })
}
