package scratch

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestPathMustLeadToADirectoryWithoutSymlinks(t *testing.T) {
	content := files{"home/sub/file": "data", "link": "-> home"}
	s := newScene(t, content)
	s.cutOff()
	for path, want := range map[string]error{
		"link": errSymlink, "link/": errSymlink, "link/sub": errSymlink, "link/..": errSymlink,
		"home/sub/file": syscall.ENOTDIR, "missing": syscall.ENOENT,
	} {
		if err := s.runOn(t.Context(), Tree{Path: s.clusterPath(path)}); !errors.Is(err, want) {
			t.Errorf("%s without the mount: got %v, want %v", path, err, want)
		}
		if _, err := OnMount(s.dir + "/" + path); !errors.Is(err, want) {
			t.Errorf("%s on the mount: got %v, want %v", path, err, want)
		}
	}
	clustertest.Expect(t, s.dir, content)
}

// An unset variable in a script must not stand for the root or the working directory.
func TestEmptyPathIsRefused(t *testing.T) {
	s := newScene(t, nil)
	s.purge.Apply = false
	t.Chdir(s.dir)
	if _, err := OnMount(""); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("on the mount: got %v", err)
	}
	if err := s.runOn(t.Context(), Tree{}); !errors.Is(err, syscall.ENOENT) {
		t.Errorf("without the mount: got %v", err)
	}
}

// The session's root is the key's path. A path outside it must not be taken as relative to it.
func TestPathOutsideTheKeyIsRefused(t *testing.T) {
	s := newScene(t, files{"tree/sub/file": "1", "tree2/sub/file": "2"})
	s.cutOff()
	s.env = clustertest.ClientKey(t, wire.Identity{Path: s.clusterPath("tree")})
	for _, path := range []string{"/", "/sub", s.clusterPath("tree2/sub"), s.clusterPath("tree/.."), s.clusterPath("tree/sub/../..")} {
		errtest.Contains(t, s.runOn(t.Context(), Tree{Path: path}), "outside the path of the key")
	}
	clustertest.Expect(t, s.dir, files{"tree/sub/file": "1", "tree2/sub/file": "2"})

	s.cutOff()
	s.mustRun()
	clustertest.Expect(t, s.dir, files{"tree/sub/": "", "tree2/sub/file": "2"})
}

func TestTreeOnAMountIsTheDirectoryThatWasOpened(t *testing.T) {
	s := newScene(t, files{"tree/file": "scratch", "home/file": "work"})
	tree, err := OnMount(s.dir + "/tree")
	treetest.Must(t, err, os.Rename(s.dir+"/tree", s.dir+"/moved"), os.Rename(s.dir+"/home", s.dir+"/tree"))
	s.cutOff()
	treetest.Must(t, s.runOn(t.Context(), tree))

	clustertest.Expect(t, s.dir, files{"moved/": "", "tree/file": "work"})
}

// Its inode number would name some unrelated directory of the configured cluster.
func TestTreeOfAnotherFileSystemIsRefused(t *testing.T) {
	s := newScene(t, files{"tree/file": "data"})
	s.cutOff()
	_, err := OnMount("/")
	errtest.Contains(t, err, "not on a Capstan mount")

	tree, err := OnMount(s.dir + "/tree")
	treetest.Must(t, err)
	tree.cluster = wire.UUID{1}.String()
	errtest.Contains(t, s.runOn(t.Context(), tree), "it is in cluster "+tree.cluster)
	clustertest.Expect(t, s.dir, files{"tree/file": "data"})
}
