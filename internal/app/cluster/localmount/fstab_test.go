package localmount

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestMissingMountsOfADirectory(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	fstab := "# comment\nproc /proc proc\n/dev/a / ext4\n/dev/b none swap\n/dev/c " + top + "/link/disk ext4\n"
	if err := errors.Join(os.MkdirAll(top+"/real/disk/below", 0o755), os.Symlink("real", top+"/link"),
		os.WriteFile(top+"/fstab", []byte(fstab), 0o644)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("LIBMOUNT_FSTAB", top+"/fstab")
	disk := []string{top + "/real/disk"}
	for dir, want := range map[string][]string{"/": disk, top: disk, disk[0]: disk, disk[0] + "/below": disk, top + "/other": nil, "/proc": nil} {
		if got, err := MissingFrom(dir); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s lacks %q, %v; want %q", dir, got, err, want)
		}
	}
}
