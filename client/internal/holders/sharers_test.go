package holders

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

func TestWhoSharesTheLockedDescription(t *testing.T) {
	const shell, job, reader, readersChild, orphan = 10, 11, 20, 21, 30
	const unknown, locked, other = 0, 1, 2
	open := func(handle uint64, pids ...uint32) description { return description{handle: handle, pids: pids} }
	type all = []description
	type pids = []uint32
	for name, c := range map[string]struct {
		evidence
		want []uint32
	}{
		"the opener has passed it on, and opened the file again": {evidence{descriptions: all{open(other, shell), open(locked, job)},
			witnesses: pids{shell}}, pids{job}},
		"a reader's orphan": {evidence{descriptions: all{open(locked, job), open(other, orphan)}}, pids{job}},
		"a mapping may have any handle": {evidence{descriptions: all{open(locked, shell)}, mappers: pids{job, reader},
			waiters: pids{reader}}, pids{shell, job}},
		"a POSIX lock":                      {evidence{descriptions: all{open(locked, job)}, mappers: pids{reader}, mayBePOSIX: true}, pids{job}},
		"a range lock without a descriptor": {evidence{mappers: pids{job}, mayBePOSIX: true}, pids{job}},
		"no probe: a reader or waiter": {evidence{descriptions: all{open(unknown, job), open(unknown, reader, readersChild)},
			others: map[uint32]int{reader: 1}}, pids{job}},
		"no probe: the opener has a description": {evidence{descriptions: all{open(unknown, shell), open(unknown, job)},
			witnesses: pids{shell}}, pids{shell, job}},
		"no probe: the opener has passed it on, and waits": {evidence{descriptions: all{open(unknown, shell), open(unknown, job)},
			witnesses: pids{shell}, others: map[uint32]int{shell: 1}, waiters: pids{shell}}, pids{job}},
		"no probe: the holder has passed on another handle": {evidence{descriptions: all{open(unknown, shell, job), open(unknown, job)},
			witnesses: pids{shell}, others: map[uint32]int{shell: 1}}, pids{shell, job}},
	} {
		c.locked = []uint64{locked}
		if got := c.sharers(); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestAnInheritedDescriptorIsToldFromAnotherOpen(t *testing.T) {
	path := t.TempDir() + "/lock"
	shared, createErr := os.Create(path)
	private, openErr := os.Open(path)
	child := exec.Command("cat")
	child.ExtraFiles = []*os.File{shared}
	input, pipeErr := child.StdinPipe()
	var st unix.Stat_t
	if err := errors.Join(createErr, openErr, pipeErr, child.Start(), unix.Stat(path, &st)); err != nil {
		t.Fatal(err)
	}
	self, other := uint32(os.Getpid()), uint32(child.Process.Pid)
	mount := &mountstate.State{Header: &mountstate.Header{Dev: st.Dev}}
	found := slices.DeleteFunc(append(descriptorsOf(self, mount), descriptorsOf(other, mount)...),
		func(d descriptor) bool { return d.ino != wire.Ino(st.Ino) })
	all := describe(found)
	exact := sameDescription(found[0], found[0]) // kcmp is allowed
	if err := errors.Join(input.Close(), child.Wait(), shared.Close(), private.Close()); err != nil {
		t.Fatal(err)
	}
	hasBoth := func(d description) bool { return slices.Equal(d.pids, []uint32{self, other}) }
	if len(found) != 3 || exact && (len(all) != 2 || !slices.ContainsFunc(all, hasBoth)) {
		t.Errorf("the descriptors %v make the descriptions %v", found, all)
	}
}
