package holders

import (
	"errors"
	"os"
	"os/exec"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

func TestWhoSharesTheLockedDescription(t *testing.T) {
	const shell, job, reader, readersChild, orphan = 10, 11, 20, 21, 30
	const unknown, locked, other = 0, 1, 2
	open := func(handle uint64, pids ...uint32) description {
		return description{identity: identity{handle: handle}, pids: pids}
	}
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

func TestOnlyProofReleasesASharer(t *testing.T) {
	const unknown, locked, other = 0, 1, 2
	self := uint32(os.Getpid())
	has := func(handle uint64) evidence {
		return evidence{descriptions: []description{{identity: identity{handle: handle}, pids: []uint32{self}}}}
	}
	for name, c := range map[string]struct {
		found          evidence
		complete, want bool
	}{
		"nothing is left":        {evidence{}, true, true},
		"another open file":      {has(other), true, true},
		"the look has failed":    {evidence{}, false, false},
		"the locked file":        {has(locked), true, false},
		"the probe has failed":   {has(unknown), true, false},
		"only a mapping is left": {evidence{mappers: []uint32{self}}, true, false},
	} {
		c.found.locked = []uint64{locked}
		search := Search{complete: map[uint32]bool{self: c.complete}}
		if got := search.hasClosed(author.Author{Thread: self}, c.found); got != c.want {
			t.Errorf("%s: closed is %v", name, got)
		}
	}
}

func TestALockIsPOSIXOnlyIfNoOpenFileCanOwnIt(t *testing.T) {
	const first, second, owner, otherOwner = 1, 2, 70, 80
	for name, c := range map[string]struct {
		locked []uint64
		probed []identity
		want   bool
	}{
		"its file has another owner": {[]uint64{first}, []identity{{first, otherOwner}}, true},
		"its file owns it":           {[]uint64{first}, []identity{{first, owner}, {second, otherOwner}}, false},
		"the probe has failed":       {[]uint64{first}, []identity{{first, 0}}, false},
		"one file is not found":      {[]uint64{first, second}, []identity{{first, otherOwner}}, false},
		"its file is not known":      {nil, []identity{{first, otherOwner}}, false},
	} {
		found := evidence{mayBePOSIX: true, locked: c.locked}
		for _, id := range c.probed {
			found.descriptions = append(found.descriptions, description{identity: id})
		}
		if got := found.provesPOSIX(owner); got != c.want {
			t.Errorf("%s: POSIX is %v", name, got)
		}
	}
}

func TestAListingThatMayLackADescriptorIsIncomplete(t *testing.T) {
	const noProcess = 1 << 30
	mount := &mountstate.State{Header: &mountstate.Header{}}
	if descriptorsOf(noProcess, mount).complete {
		t.Error("a failed listing is complete")
	}
	if !onDevice(0, "/proc/self/fd/", []string{"1"}, mount).complete {
		t.Error("the listing of an open descriptor is incomplete")
	}
	if onDevice(0, "/proc/self/fd/", []string{"999999", "1"}, mount).complete {
		t.Error("a listing is complete although a descriptor has vanished")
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
	found := slices.DeleteFunc(append(descriptorsOf(self, mount).found, descriptorsOf(other, mount).found...),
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
