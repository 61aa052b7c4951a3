package localmount

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/errtest"
)

func TestMountpointMessages(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if err := CheckMountpoint(dir); err != nil {
		t.Error(err)
	}
	errtest.Contains(t, CheckMountpoint(file), file, "not a directory")
	errtest.Contains(t, CheckMountpoint(dir+"/none"), "does not exist", "mkdir -p")
	errtest.Contains(t, CheckMountpoint("/proc"), "/proc", "busy", "proc is mounted there")
	errtest.Contains(t, Unmount(dir, Normal), dir, "nothing is mounted there")
	errtest.Contains(t, Unmount("/proc", Normal), "not a Capstan volume")
	if got := unescape(`/a\040b\134c`); got != `/a b\c` {
		t.Errorf("unescaped %q", got)
	}
}
