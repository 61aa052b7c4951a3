package blockdev

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestClassFollowsSysfs(t *testing.T) {
	sys := t.TempDir()
	for name, text := range map[string]string{
		"sda/queue/rotational": "1\n", "sda/sda1/partition": "1\n",
		"nvme0n1/queue/rotational": "0\n", "nvme0n1/nvme0n1p2/partition": "2\n",
	} {
		path := filepath.Join(sys, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for device, want := range map[string]string{"sda": "hdd", "sda/sda1": "hdd", "nvme0n1": "ssd", "nvme0n1/nvme0n1p2": "ssd", "absent": ""} {
		link := filepath.Join(t.TempDir(), "8:0")
		if err := os.Symlink(filepath.Join(sys, device), link); err != nil {
			t.Fatal(err)
		}
		if got, err := classAt(link); got != want || err != nil {
			t.Errorf("%s has class %q (%v), want %q", device, got, err, want)
		}
	}
	if got, err := Class("/proc"); got != "" || err != nil {
		t.Errorf("a file system without a device has class %q (%v)", got, err)
	}
}
