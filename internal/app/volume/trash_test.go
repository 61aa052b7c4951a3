package volume_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestRemoveDeletesTheVolumeAndNothingElse(t *testing.T) {
	s := newSite(t)
	content := files{"dir/file": "work"}
	neighbour, outside, lookalike := s.create(s.name+"2", content), clustertest.Dir(t), ".removed."+s.name+"-notes.0x1"
	clustertest.Write(t, outside, content)
	s.writeBeside(files{lookalike + "/dir/file": "work"})
	dir := s.create(s.name, files{"neighbour": "-> ../" + s.name + "2", "sub/outside": "-> " + outside})
	treetest.Fill(t, dir)
	removed := s.remove(s.name)

	// The name is free at once, and the deletion must not reach the next volume of that name.
	clustertest.Expect(t, s.create(s.name, content), content)
	s.awaitGone(removed)
	s.create(s.name+"3", nil)
	s.awaitGone(s.remove(s.name + "3")) // by a later pass, so the first has visited every entry
	for _, dir := range []string{dir, neighbour, outside, s.path(lookalike)} {
		clustertest.Expect(t, dir, content)
	}
}

func TestRemovedVolumeIsNotFound(t *testing.T) {
	s := newSite(t)
	s.create(s.name, nil)
	s.remove(s.name)

	_, err := s.Get(t.Context(), s.name)
	expectError(t, err, volume.ErrNotFound)
	expectError(t, s.Remove(t.Context(), s.name), volume.ErrNotFound)
}

// The deletion reads 256 entries at a time, and descends 100 levels.
func TestTenantCannotMakeAVolumeUndeletable(t *testing.T) {
	s := newSite(t)
	content := files{strings.Repeat("d/", 110) + "file": "", "locked/file": "", "project/file": ""}
	for i := range 300 {
		content[fmt.Sprint("wide/", i)] = ""
	}
	dir := s.create(s.name, content)
	clustertest.Snapshot(t, dir, "own")
	clustertest.Snapshot(t, dir+"/project", "csi-lookalike")
	if os.Geteuid() == 0 {
		for _, name := range []string{"locked/file", "locked", "."} {
			clustertest.SetFlags(t, dir+"/"+name, wire.InodeImmutable)
		}
	}
	s.awaitGone(s.remove(s.name))

	if left := s.entries(s.name); len(left) > 0 {
		t.Errorf("%q is left", left)
	}
}
