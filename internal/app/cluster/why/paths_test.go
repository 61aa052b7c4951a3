package why

import "testing"

func TestPathsAreAddedOnceAndNotInsideNames(t *testing.T) {
	paths := map[string]string{"0x1a": "/d/f"}
	for text, want := range map[string]string{
		`FSYNC of ino 0x1a waits for ino 0x1a`: `FSYNC of /d/f (ino 0x1a) waits for ino 0x1a`,
		`write of object "1a.00000003"`:        `write of object "1a.00000003" of /d/f`,
		`lookup ino 0x1ab name "x\" ino 0x1a"`: `lookup ino 0x1ab name "x\" ino 0x1a"`,
	} {
		if got := withPaths(text, paths); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
