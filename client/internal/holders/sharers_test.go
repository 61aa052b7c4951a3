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
	for name, c := range map[string]struct {
		evidence
		want []uint32
	}{
		"the opener has ended": {evidence{descriptions: []description{{job}}}, []uint32{job}},
		"a reader or waiter":   {evidence{descriptions: []description{{job}, {reader, readersChild}}, others: map[uint32]int{reader: 1}}, []uint32{job}},
		"a reader's orphan":    {evidence{descriptions: []description{{shell, job}, {orphan}}, exact: true, witnesses: []uint32{shell}}, []uint32{shell, job}},
		"without kcmp":         {evidence{descriptions: []description{{shell}, {job}}, witnesses: []uint32{shell}}, []uint32{shell, job}},
		"the holder also reads": {evidence{descriptions: []description{{shell, job}, {job}}, exact: true, others: map[uint32]int{job: 1}},
			[]uint32{shell, job}},
		"the opener has passed it on, and waits": {evidence{descriptions: []description{{shell}, {job}}, exact: true, witnesses: []uint32{shell},
			others: map[uint32]int{shell: 1}, waiters: []uint32{shell}}, []uint32{job}},
		"the holder has passed on another handle": {evidence{descriptions: []description{{shell, job}, {job}}, exact: true,
			witnesses: []uint32{shell}, others: map[uint32]int{shell: 1}}, []uint32{shell, job}},
	} {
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
	all, exact := describe(found)
	if err := errors.Join(input.Close(), child.Wait(), shared.Close(), private.Close()); err != nil {
		t.Fatal(err)
	}
	hasBoth := func(d description) bool { return slices.Equal(d, description{self, other}) }
	if len(found) != 3 || exact && (len(all) != 2 || !slices.ContainsFunc(all, hasBoth)) {
		t.Errorf("the descriptors %v make the descriptions %v", found, all)
	}
}
