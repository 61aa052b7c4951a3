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
6 1 0:54 /set/a /bound rw,nosymfollow - fuse.capstan capstan rw
5 99 0:53 / /jail rw - tmpfs none rw
`

func TestOnlyPlainPathsAreResolved(t *testing.T) {
	table, err := parseMounts(strings.NewReader(mountTable), unix.Mkdev(0, 50))
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"a": "a", "./a//b/./c": "a b c", "tmp/data": "tmp data", "..a": "..a",
		"": "", "/a": "", "a/": "", "a/.": "", ".": "", "a/../b": "", "set/my secrets/f": "", "jail": "",
		strings.Repeat("n", 256): "", strings.Repeat("a/", 2048) + "a": "",
	} {
		if got := strings.Join((&Caller{covered: table.covered}).Names(path), " "); got != want {
			t.Errorf("%.30q: got %.30q, want %q", path, got, want)
		}
	}
}

func TestAnIdmappedMountIsRefused(t *testing.T) {
	if _, err := parseMounts(strings.NewReader(mountTable), unix.Mkdev(0, 52)); err == nil {
		t.Error("the caller is accepted")
	}
}

func TestLinksAreFollowedOnlyBelowTheDirectory(t *testing.T) {
	c := &Caller{covered: map[string]bool{"secrets": true}, followsLinks: true}
	for target, want := range map[string]string{
		"x": "a b x f", "./x//y": "a b x y f", "../x": "a x f", "../../x": "x f",
		"../../../x": "", "/x": "", "..//x": "", "x/../y": "", "x/": "", "..": "", "../secrets": "", "": "",
	} {
		if got := strings.Join(c.Follow([]string{"a", "b", "link", "f"}, 2, target), " "); got != want {
			t.Errorf("%q: got %q, want %q", target, got, want)
		}
	}
}

func TestABindMountShowsOnlyItsOwnTree(t *testing.T) {
	table, err := parseMounts(strings.NewReader(mountTable), unix.Mkdev(0, 54))
	if err != nil || !table.noSymfollow {
		t.Fatalf("%+v, %v", table, err)
	}
	for dir, want := range map[string]bool{"/set/a": true, "/set/a/b": true, "/set/ab": false, "/set": false, "": false} {
		if table.show(dir) != want {
			t.Errorf("%q: want %v", dir, want)
		}
	}
}
