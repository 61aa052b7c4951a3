package loss

import (
	"fmt"
	"testing"
)

func TestAUserSeesOnlyOwnLossesBelowTheDirectory(t *testing.T) {
	all := Report{Omitted: 3, Losses: []Loss{
		{Path: "/home/u/a", UID: 7}, {Path: "/home/u/theirs", UID: 8}, {Path: "/home/u2/b", UID: 7}, {Path: "?/c (0x5)", UID: 7},
	}}
	for dir, want := range map[string]string{"/": "[/home/u/a /home/u2/b ?/c (0x5)] 1 3", "/home/u": "[/a] 2 3"} {
		selected := all.Below(dir, func(uid uint32) bool { return uid == 7 })
		var paths []string
		for _, x := range selected.Losses {
			paths = append(paths, x.Path)
		}
		if got := fmt.Sprint(paths, selected.Others, selected.Omitted); got != want {
			t.Errorf("below %s: %s, want %s", dir, got, want)
		}
	}
}
