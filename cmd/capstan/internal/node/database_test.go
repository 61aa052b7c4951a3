package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/mon"
)

func TestDatabaseMovesOnlyWithItsDirectory(t *testing.T) {
	const device = "/dev/capstan-test-absent"
	d := &disk{Disk: mon.Disk{OSD: 3}, Path: device}
	s, fast := &state{dir: t.TempDir(), Disks: []*disk{d}}, t.TempDir()
	old := s.dataDir(d, 3)
	if err := os.Mkdir(old, 0o700); err != nil {
		t.Fatal(err)
	}
	for value, want := range map[string]string{
		device:                        "DEVICE=DIRECTORY",
		device + "2=" + fast:          "not a block device that --osd has named",
		device + "=" + fast + "/typo": "no such file",
		device + "=" + fast:           "move that directory",
	} {
		if err := s.placeDatabases([]string{value}); err == nil || !strings.Contains(err.Error(), want) || d.DB != "" {
			t.Errorf("%s: got %v, want %q", value, err, want)
		}
	}
	moved := filepath.Join(fast, "osd.3")
	if err := os.Rename(old, moved); err != nil {
		t.Fatal(err)
	}
	if err := s.placeDatabases([]string{device + "=" + fast}); err != nil || s.dataDir(d, 3) != moved {
		t.Errorf("the data directory is %s (%v), want %s", s.dataDir(d, 3), err, moved)
	}
	d.Mount = fast
	if err := d.checkDatabaseMounted(); err == nil {
		t.Error("the OSD may start although its database's file system is not mounted")
	}
}
