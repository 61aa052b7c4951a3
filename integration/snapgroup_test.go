package integration

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/wire"
)

// A writer counts in a/n and then in b/n, on two mounts and ranks. At one instant, a is ahead by at most one.
func TestGroupSnapshotShowsOneInstant(t *testing.T) {
	c := snapCluster(t, harness.Args("--ranks", "2"))
	m, other := c.Mount(), c.Mount()
	sh(t, m, "mkdir a b; setfattr -n ceph.dir.pin -v 1 b")
	first, err := os.Create(m + "/a/n")
	must(t, err)
	second, err := os.Create(other + "/b/n")
	must(t, err)
	count := func(n uint64) error {
		value := binary.BigEndian.AppendUint64(nil, n)
		return errors.Join(csiErr(first.WriteAt(value, 0)), csiErr(second.WriteAt(value, 0)))
	}
	must(t, count(0))
	var stop atomic.Bool
	stopped := make(chan error)
	go func() {
		var err error
		for n := uint64(1); err == nil && !stop.Load(); n++ {
			err = count(n)
		}
		stopped <- errors.Join(err, first.Close(), second.Close())
	}()
	defer func() {
		stop.Store(true)
		must(t, <-stopped)
	}()
	read := func(dir, name string) uint64 {
		value, err := os.ReadFile(fmt.Sprint(other, "/", dir, "/.snap/", name, "/n"))
		must(t, err)
		return binary.BigEndian.Uint64(value)
	}
	for i := range 10 {
		name := fmt.Sprint("s", i)
		says(t, c, []string{"a/.snap/" + name, "b/.snap/" + name}, "snap", "create", name, m+"/a", m+"/b")
		if a, b := read("a", name), read("b", name); a != b && a != b+1 {
			t.Errorf("%s has %d in a and %d in b", name, a, b)
		}
	}
	if read("a", "s9") == read("a", "s0") {
		t.Error("the writer has not run meanwhile")
	}
}

func TestGroupSnapshotIsRefusedAsAWhole(t *testing.T) {
	c := snapCluster(t, harness.Secure())
	m, other := c.Mount("-o", "allow_other"), c.Mount()
	sh(t, m, "mkdir mine also roots; chown 1001 mine also; mkdir also/.snap/taken")
	refuses(t, c, []string{"also/.snap/taken", "exists"}, "snap", "create", "taken", m+"/mine", m+"/also")
	refuses(t, c, []string{"the same directory"}, "snap", "create", "s", m+"/mine", m+"/mine/.")
	refuses(t, c, []string{"different mounts"}, "snap", "create", "s", m+"/mine", other+"/also")
	refuses(t, c, []string{"give the name first"}, "snap", "create", m+"/mine", m+"/also")

	// The command looks for the name first, but another host may take it meanwhile.
	var st syscall.Stat_t
	must(t, syscall.Stat(m+"/also", &st))
	err := syscall.Setxattr(m+"/mine/.snap", wire.SnapGroupXattr, wire.SnapGroupValue("taken", []wire.Ino{wire.Ino(st.Ino)}), 0)
	if !errors.Is(err, syscall.EEXIST) {
		t.Errorf("a name that one directory has: %v", err)
	}
	asUser := "setpriv --reuid 1001 --regid 1001 --clear-groups " + programForUsers(t) + " snap create "
	sh(t, m, "! "+asUser+"s mine roots")
	sh(t, m, asUser+"own mine also")
	if got := sh(t, m, "echo mine/.snap/* also/.snap/* $(ls roots/.snap)"); got != "mine/.snap/own also/.snap/own also/.snap/taken\n" {
		t.Errorf("the snapshots are %q", got)
	}
}
