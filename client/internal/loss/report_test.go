package loss

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/client/internal/author"
)

func TestAUserSeesOnlyOwnLossesBelowTheDirectory(t *testing.T) {
	l := newLedger()
	for _, x := range []Entry{
		{Path: "/home/u/a", Owner: 7},
		{Path: "/home/u/theirs", Owner: 8},
		{Path: "/home/u/shared", Owner: 8, By: []author.Author{{UID: 8}, {UID: 7}}},
		{Path: "/home/u2/b", Owner: 7},
		{Path: "?/c (0x5)", Owner: 7},
	} {
		x.What, x.Cause = Attrs, ErrLost
		l.Add(x)
	}
	for dir, want := range map[string]string{"/": "[/home/u/a /home/u/shared /home/u2/b ?/c (0x5)] 1", "/home/u": "[/a /shared] 2"} {
		selected := l.Report(user(7), nil).Below(dir)
		var paths []string
		for _, x := range selected.Losses {
			paths = append(paths, x.Path)
		}
		if got := fmt.Sprint(paths, selected.Others); got != want {
			t.Errorf("below %s: %s, want %s", dir, got, want)
		}
	}
}
