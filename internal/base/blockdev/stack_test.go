package blockdev

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
)

func TestStacksAreReadFromSysfs(t *testing.T) {
	sys := t.TempDir()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	add := func(name, file, content string, lower ...string) {
		check(os.MkdirAll(filepath.Join(sys, name, "slaves"), 0o755))
		check(os.MkdirAll(filepath.Dir(filepath.Join(sys, name, file)), 0o755))
		check(os.WriteFile(filepath.Join(sys, name, file), []byte(content), 0o644))
		for _, l := range lower {
			check(os.Symlink(filepath.Join(sys, l), filepath.Join(sys, name, "slaves", filepath.Base(l))))
		}
	}
	add("sda/sda2", "partition", "2")
	add("sdb", "size", "8")
	add("luks", "dm/uuid", "CRYPT-LUKS2-1-luks", "sda/sda2")
	add("verity", "dm/uuid", "CRYPT-VERITY-1-root", "sdb")
	add("lvm-on-luks", "dm/uuid", "LVM-1", "luks")
	add("half", "dm/uuid", "LVM-2", "luks", "sdb")
	for name, want := range map[string]Stack{
		"sda/sda2":    {Disks: []string{"sda"}},
		"luks":        {Disks: []string{"sda"}, Encrypted: true},
		"lvm-on-luks": {Disks: []string{"sda"}, Encrypted: true},
		"half":        {Disks: []string{"sda", "sdb"}},
		"verity":      {Disks: []string{"sdb"}},
		"tmpfs":       {},
	} {
		if got, err := stackAt(filepath.Join(sys, name)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", name, got, err, want)
		}
	}
}
