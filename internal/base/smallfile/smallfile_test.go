package smallfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadStopsAtTheLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if _, err := Read(path, 1); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file gives %v", err)
	}
	if err := os.WriteFile(path, make([]byte, MiB), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Read(path, 1); len(got) != MiB || err != nil {
		t.Errorf("a file at the limit gives %d bytes and %v", len(got), err)
	}
	if _, err := Read("/dev/zero", 1); err == nil || !strings.Contains(err.Error(), "/dev/zero is larger than 1 MiB") {
		t.Errorf("an endless file gives %v", err)
	}
}
