package author

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// maxAncestors ends a walk up the process tree, which may change meanwhile.
const maxAncestors = 256

// process is what /proc says about a thread. It is zero if the thread has ended or is hidden.
type process struct {
	pid, parent, session, group uint32
	adopts                      bool // it is process 1 of a container, which gets the orphans there
}

// Processes compares authors. It reads each thread once, so a value serves one decision.
type Processes struct{ byThread map[uint32]process }

func (p *Processes) get(thread uint32) process {
	found, known := p.byThread[thread]
	if known || thread == 0 {
		return found
	}
	if p.byThread == nil {
		p.byThread = map[uint32]process{}
	}
	p.byThread[thread] = readProcess(thread)
	return p.byThread[thread]
}

// readStatus returns the fields of a thread's status, which are all empty if it has ended. It avoids the file
// stat, which waits for an exec that may be waiting for this mount.
func readStatus(thread uint32) (field func(name string) string) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	if err != nil {
		return func(string) string { return "" }
	}
	return func(name string) string {
		_, rest, _ := strings.Cut(string(status), "\n"+name+":\t")
		value, _, _ := strings.Cut(rest, "\n")
		return value
	}
}

// IsExiting reports whether the kernel is ending a thread. It frees the memory before it closes the files.
func IsExiting(thread uint32) bool {
	field := readStatus(thread)
	return field("Tgid") != "" && field("VmSize") == ""
}

// UserOf returns the user by which a thread's access to files is checked, or AnyUser if it has ended.
func UserOf(thread uint32) uint32 {
	var realID, effective, saved, forFiles uint32
	if _, err := fmt.Sscan(readStatus(thread)("Uid"), &realID, &effective, &saved, &forFiles); err != nil {
		return AnyUser
	}
	return forFiles
}

// UserInNamespace returns the id that a user of this host has in the user namespace of a thread. Without such
// an id it returns uid.
func UserInNamespace(thread, uid uint32) uint32 {
	ranges, err := os.ReadFile(fmt.Sprintf("/proc/%d/uid_map", thread))
	if err != nil {
		return uid
	}
	for line := range strings.Lines(string(ranges)) {
		var inside, outside, count uint32
		if _, err := fmt.Sscan(line, &inside, &outside, &count); err == nil && uid >= outside && uid-outside < count {
			return inside + uid - outside
		}
	}
	return uid
}

// LiveThread returns a thread through which /proc shows the files and mappings of a process. That is the main
// thread, unless it has ended before the others.
func LiveThread(pid uint32) uint32 {
	if !strings.HasPrefix(readStatus(pid)("State"), "Z") {
		return pid
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil { // the others have ended too
		return pid
	}
	for _, entry := range threads {
		if thread, err := strconv.ParseUint(entry.Name(), 10, 32); err == nil && uint32(thread) != pid {
			return uint32(thread)
		}
	}
	return pid
}

func readProcess(thread uint32) process {
	field := readStatus(thread)
	pid, pidErr := strconv.ParseUint(field("Tgid"), 10, 32)
	parent, parentErr := strconv.ParseUint(field("PPid"), 10, 32)
	if pidErr != nil || parentErr != nil || strings.HasPrefix(field("State"), "Z") && field("Threads") == "1" {
		return process{}
	}
	return process{pid: uint32(pid), parent: uint32(parent), session: sessionOf(thread), group: groupOf(thread),
		adopts: strings.HasSuffix(field("NStgid"), "\t1")}
}

// Runs reports whether the thread of a still exists. A thread of another session has reused its number,
// unless its process has founded that session.
func (p *Processes) Runs(a Author) bool {
	found := p.get(a.Thread)
	return found.pid != 0 && (a.Session == 0 || a.Session == found.session || found.session == found.pid)
}

// ProcessOf returns a with its process in place of its thread, or without a thread if that has ended.
func (p *Processes) ProcessOf(a Author) Author {
	if !p.Runs(a) {
		return Author{UID: a.UID, Session: a.Session}
	}
	found := p.get(a.Thread)
	return Author{UID: a.UID, Thread: found.pid, Session: found.session}
}

// SameProcess reports whether two running threads belong to one process.
func (p *Processes) SameProcess(a, b uint32) bool {
	return p.get(a).pid != 0 && p.get(a).pid == p.get(b).pid
}

// Ancestry returns the process of a thread, followed by its ancestors.
func (p *Processes) Ancestry(thread uint32) (pids []uint32) {
	for at := p.get(thread); at.pid != 0 && len(pids) < maxAncestors; at = p.get(at.parent) {
		pids = append(pids, at.pid)
	}
	return pids
}

// descends reports whether a running thread belongs to the process of another, or to a descendant of it.
func (p *Processes) descends(thread, root uint32) bool {
	at, want := p.get(thread), p.get(root).pid
	for range maxAncestors {
		if at.pid == want || at.pid == 0 {
			return at.pid == want
		}
		at = p.get(at.parent)
	}
	return true
}

// mayBeOrphanOf reports whether a thread may descend from root through a process that has ended. The orphan
// is then still in the process group of root, and its parent is outside its session or a container's process 1.
func (p *Processes) mayBeOrphanOf(thread, root uint32) bool {
	group := p.get(root).group
	return group != 0 && slices.ContainsFunc(p.Ancestry(thread), func(pid uint32) bool {
		at := p.get(pid)
		parent := p.get(at.parent)
		isOrphan := at.pid != at.session && (parent.session != at.session || parent.adopts)
		return at.group == group && isOrphan && !p.descends(root, pid)
	})
}

// Within reports whether a may be the process of root, or a descendant of it.
func (p *Processes) Within(a, root Author) bool {
	if !p.Runs(a) || !p.Runs(root) {
		return a.Resembles(root)
	}
	return p.descends(a.Thread, root.Thread)
}

// Related reports whether a may rely on a change of b: it is Within b, or an ancestor in its session,
// which may have waited for it.
func (p *Processes) Related(a, b Author) bool {
	return p.Within(a, b) || a.Resembles(b) && p.Within(b, a)
}

// UnderLock reports whether a may rely on a lock of holder. A running process does if it is the holder or a
// descendant. A process that has ended is judged by its session and that session's leader, whatever its
// user. So is every process if the holder has no thread.
func (p *Processes) UnderLock(a, holder Author) bool {
	switch {
	case holder.Thread != 0 && p.Runs(a):
		return p.Runs(holder) && (p.descends(a.Thread, holder.Thread) || p.mayBeOrphanOf(a.Thread, holder.Thread))
	case a.Thread != 0 && a.Session != 0 && holder.Session != 0:
		leader := Author{Thread: a.Session, Session: a.Session}
		return a.Session == holder.Session || p.Runs(leader) && p.Runs(holder) && p.descends(leader.Thread, holder.Thread)
	}
	return a.Resembles(holder)
}

// LeftNoTrace reports whether a process has ended, and so has the leader of its session. Nothing then
// shows whose descendant it was, as after `su -c` or `sudo` with a terminal.
func (p *Processes) LeftNoTrace(a Author) bool {
	return a.Thread != 0 && !p.Runs(a) && !p.Runs(Author{Thread: a.Session, Session: a.Session})
}

// Running lists the processes of this host.
func Running() (pids []uint32, _ error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("list the processes: %w", err)
	}
	for _, entry := range entries {
		if pid, err := strconv.ParseUint(entry.Name(), 10, 32); err == nil {
			pids = append(pids, uint32(pid))
		}
	}
	return pids, nil
}

// Children lists the children of each process. It is empty if the processes cannot be listed.
func (p *Processes) Children() map[uint32][]uint32 {
	children := map[uint32][]uint32{}
	if pids, err := Running(); err == nil {
		for _, pid := range pids {
			parent := p.get(pid).parent
			children[parent] = append(children[parent], pid)
		}
	}
	return children
}

// Sessions lists the processes of each session.
func Sessions() (map[uint32][]uint32, error) {
	pids, err := Running()
	members := map[uint32][]uint32{}
	for _, pid := range pids {
		session := sessionOf(pid)
		members[session] = append(members[session], pid)
	}
	return members, err
}

var shells = strings.Fields("sh ash bash dash zsh ksh ksh93 mksh csh tcsh fish busybox")

// IsShell goes by the executable, because a script gives its shell its own command name.
func IsShell(pid uint32) bool {
	program, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return err == nil && slices.Contains(shells, path.Base(strings.TrimSuffix(program, " (deleted)")))
}

// Name returns the command name of a process, or "" if it has ended.
func Name(pid uint32) string {
	name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(string(name), "\n")
}
