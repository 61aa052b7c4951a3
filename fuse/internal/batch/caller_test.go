package batch

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

const mountTable = `1 0 8:1 / / rw - ext4 /dev/sda1 rw
2 1 0:50 / /data rw - fuse.capstan capstan rw
3 2 0:51 / /data/set/my\040secrets rw - tmpfs none rw
4 1 0:52 / /tmp rw,idmapped - tmpfs none rw
5 99 0:53 / /jail rw - tmpfs none rw
`

func TestOnlyPlainPathsAreResolved(t *testing.T) {
	covered, err := coveredNames(strings.NewReader(mountTable), unix.Mkdev(0, 50))
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"a": "a", "./a//b/./c": "a b c", "tmp/data": "tmp data", "..a": "..a",
		"": "", "/a": "", "a/": "", "a/.": "", ".": "", "a/../b": "", "set/my secrets/f": "", "jail": "",
		strings.Repeat("n", 256): "", strings.Repeat("a/", 2048) + "a": "",
	} {
		if got := strings.Join((&Caller{covered: covered}).Names(path), " "); got != want {
			t.Errorf("%.30q: got %.30q, want %q", path, got, want)
		}
	}
}

func TestAnIdmappedMountIsRefused(t *testing.T) {
	if _, err := coveredNames(strings.NewReader(mountTable), unix.Mkdev(0, 52)); err == nil {
		t.Error("the caller is accepted")
	}
}
