package volume_test

import (
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

func TestNameCannotLeadOutOfTheVolumesDirectory(t *testing.T) {
	s := newSite(t)
	for _, name := range []string{"", ".", "..", "../home", "a/b", "/", ".snap", ".removed.a.0x1", "-rf", "a\n", "a@host", strings.Repeat("a", 81)} {
		_, err := s.Create(t.Context(), spec(name))
		expectError(t, err, volume.ErrInvalid)
		expectError(t, s.Remove(t.Context(), name), volume.ErrInvalid)
		expectError(t, s.Fence(t.Context(), name, ""), volume.ErrInvalid)
	}
	treetest.Must(t, volume.CheckName(strings.Repeat("a", 80)), volume.CheckName("0.a_B-c"))
}

func TestInvalidLimitsCreateNothing(t *testing.T) {
	s := newSite(t)
	for _, bad := range []volume.Spec{{}, {Size: math.MaxInt64 + 1}, {Size: size, MaxFiles: new(uint64(1 << 63))}, {Size: size, Mode: 0o10000}} {
		bad.Name = s.name
		_, err := s.Create(t.Context(), bad)
		expectError(t, err, volume.ErrInvalid)
	}
	_, err := s.Get(t.Context(), s.name)
	expectError(t, err, volume.ErrNotFound)
}

func TestRepeatedCreateChangesNothing(t *testing.T) {
	s := newSite(t)
	dir := s.create(s.name, files{"file": "work"})
	before := treetest.Describe(t, dir)
	again := spec(s.name)
	again.Mode = 0o777
	_, err := s.Create(t.Context(), again)
	treetest.Must(t, err)
	for _, other := range []volume.Spec{{Name: s.name, Size: size / 2}, {Name: s.name, Size: size, MaxFiles: new(uint64(5))}} {
		_, err := s.Create(t.Context(), other)
		expectError(t, err, volume.ErrExists)
	}

	info, err := s.Get(t.Context(), s.name)
	if err != nil || info.Size != size || info.MaxFiles != volume.DefaultMaxFiles(size) {
		t.Errorf("the volume is %+v, %v", info, err)
	}
	treetest.Equal(t, treetest.Describe(t, dir), before)
}

// A crash between the mkdir and the quota leaves an empty directory.
func TestInterruptedCreateIsCompleted(t *testing.T) {
	s := newSite(t)
	s.writeBeside(files{s.name + "/": ""})
	info, err := s.Create(t.Context(), spec(s.name))
	if err != nil || info.Size != size {
		t.Errorf("the volume is %+v, %v", info, err)
	}
}

// Otherwise a tenant would get the files, and the removal of the volume would delete them.
func TestOtherEntriesAreNotTakenForVolumes(t *testing.T) {
	s := newSite(t)
	dir, file, link := s.name+"-dir", s.name+"-file", s.name+"-link"
	target := s.create(s.name, files{"file": "tenant"})
	s.writeBeside(files{dir + "/file": "admin", file: "notes", link: "-> " + s.name})
	clustertest.Remount(t)
	for _, name := range []string{dir, file, link} {
		_, err := s.Create(t.Context(), spec(name))
		expectError(t, err, volume.ErrExists)
		expectError(t, s.Remove(t.Context(), name), volume.ErrNotFound)
	}

	list, err := s.List(t.Context())
	list = slices.DeleteFunc(list, func(v volume.Info) bool { return !strings.HasPrefix(v.Name, s.name) })
	if err != nil || len(list) != 1 || list[0].Name != s.name {
		t.Errorf("the list is %+v, %v", list, err)
	}
	clustertest.Expect(t, s.path(dir), files{"file": "admin"})
	clustertest.Expect(t, target, files{"file": "tenant"})
	if data, err := os.ReadFile(s.path(file)); err != nil || string(data) != "notes" {
		t.Errorf("the file holds %q, %v", data, err)
	}
}

func TestVolumeCannotShrinkBelowItsContents(t *testing.T) {
	s := newSite(t)
	s.create(s.name, files{"a": "12345", "b": "67890"})
	s.awaitUsage(s.name, 10, 3)
	_, err := s.Resize(t.Context(), s.name, 9, nil)
	expectError(t, err, volume.ErrTooSmall)
	_, err = s.Resize(t.Context(), s.name, size, new(uint64(2)))
	expectError(t, err, volume.ErrTooSmall)
	_, err = s.Resize(t.Context(), s.name, 0, nil) // it would remove the quota
	expectError(t, err, volume.ErrInvalid)

	_, err = s.Resize(t.Context(), s.name, 10, new(uint64(3)))
	treetest.Must(t, err)
	if info, err := s.Get(t.Context(), s.name); err != nil || info.Size != 10 || info.MaxFiles != 3 {
		t.Errorf("the volume is %+v, %v", info, err)
	}
}

func TestOnlyADefaultFileLimitFollowsTheSize(t *testing.T) {
	s := newSite(t)
	_, err := s.Create(t.Context(), spec(s.name))
	treetest.Must(t, err)
	for _, step := range []struct {
		size     uint64
		maxFiles *uint64
		want     uint64
	}{{1 << 30, nil, 1 << 18}, {1 << 30, new(uint64(100)), 100}, {2 << 30, nil, 100}} {
		_, err := s.Resize(t.Context(), s.name, step.size, step.maxFiles)
		treetest.Must(t, err)
		if info, err := s.Get(t.Context(), s.name); err != nil || info.MaxFiles != step.want {
			t.Errorf("the volume is %+v, %v; want a limit of %d files", info, err, step.want)
		}
	}
}
