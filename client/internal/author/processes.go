package author

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// maxAncestors ends a walk up the process tree, which may change meanwhile.
const maxAncestors = 256

// process is what /proc says about a thread. It is zero if the thread has ended or is hidden.
type process struct{ pid, parent, session uint32 }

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

// readProcess avoids the file stat, which waits for an exec that may be waiting for this mount.
func readProcess(thread uint32) process {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	if err != nil {
		return process{}
	}
	field := func(name string) string {
		_, rest, _ := strings.Cut(string(status), "\n"+name+":\t")
		value, _, _ := strings.Cut(rest, "\n")
		return value
	}
	pid, pidErr := strconv.ParseUint(field("Tgid"), 10, 32)
	parent, parentErr := strconv.ParseUint(field("PPid"), 10, 32)
	if pidErr != nil || parentErr != nil || strings.HasPrefix(field("State"), "Z") {
		return process{}
	}
	return process{pid: uint32(pid), parent: uint32(parent), session: sessionOf(thread)}
}

// runs reports whether the thread of a still exists. One of another session has reused its number.
func (p *Processes) runs(a Author) bool {
	found := p.get(a.Thread)
	return found.pid != 0 && (a.Session == 0 || a.Session == found.session)
}

// Within reports whether a may be the process of root, or a descendant of it.
func (p *Processes) Within(a, root Author) bool {
	if !p.runs(a) || !p.runs(root) {
		return a.resembles(root)
	}
	at, want := p.get(a.Thread), p.get(root.Thread).pid
	for range maxAncestors {
		if at.pid == want || at.pid == 0 {
			return at.pid == want
		}
		at = p.get(at.parent)
	}
	return true
}

// Related reports whether a may rely on a change of b: it is Within b, or an ancestor in its session,
// which may have waited for it.
func (p *Processes) Related(a, b Author) bool {
	return p.Within(a, b) || a.resembles(b) && p.Within(b, a)
}

// liveSessions returns the sessions that have a process.
func liveSessions() (map[uint32]bool, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, fmt.Errorf("list the processes: %w", err)
	}
	live := map[uint32]bool{}
	for _, entry := range entries {
		if pid, err := strconv.ParseUint(entry.Name(), 10, 32); err == nil {
			live[sessionOf(uint32(pid))] = true
		}
	}
	return live, nil
}

// Holder returns the program that relies on a lock. The process that took it may have left it to the one
// that opened the file, as in `exec 9>lock; flock 9`. If both have ended, any process of the user may
// have the descriptor.
func (p *Processes) Holder(locker Author, opener uint32) Author {
	switch parent := p.get(opener); {
	case locker.Thread == 0 || p.runs(locker):
		return locker
	case parent.pid != 0:
		return Author{UID: locker.UID, Thread: opener, Session: parent.session}
	}
	return Author{UID: locker.UID}
}
