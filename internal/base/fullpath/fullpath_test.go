package fullpath_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/fullpath"
)

func TestTheParentIsThatOfALinksTarget(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err := errors.Join(err, os.MkdirAll(top+"/scratch/job", 0o700), os.Symlink("scratch/job", top+"/link")); err != nil {
		t.Fatal(err)
	}
	t.Chdir(top + "/link")
	for path, want := range map[string]string{
		"../other/":          "/scratch/other",
		"../../link/new":     "/link/new",
		top + "/link/../job": "/scratch/job",
		top + "/absent/../x": "/x",
		"new":                "/link/new",
	} {
		if got, err := fullpath.Of(path); got != top+want || err != nil {
			t.Errorf("%s is %s (%v), want %s", path, got, err, top+want)
		}
	}
}
