package main

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
)

// family finds the descendants of a supervisor. A process cannot leave or join them, so each is
// looked at only once.
type family struct {
	supervisor int
	isMember   map[int]bool // for the processes that lived at the last call
}

func newFamily(supervisor int) *family { return &family{supervisor: supervisor} }

// members leaves out the processes that end while it looks.
func (f *family) members() (pids []int) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
	}
	known := map[int]bool{}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		member, sure := f.descends(pid)
		if sure {
			known[pid] = member
		}
		if member {
			pids = append(pids, pid)
		}
	}
	f.isMember = known
	return pids
}

var parentLine = regexp.MustCompile(`(?m)^PPid:\s*(\d+)`)

// descends is not sure if the process or one of its ancestors has just ended.
func (f *family) descends(pid int) (member, sure bool) {
	if member, ok := f.isMember[pid]; ok || pid == 0 {
		return member, true
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	match := parentLine.FindSubmatch(status)
	if err != nil || match == nil {
		return false, false
	}
	parent, err := strconv.Atoi(string(match[1]))
	if err != nil {
		return false, false
	}
	if parent == f.supervisor {
		return true, true
	}
	return f.descends(parent)
}
