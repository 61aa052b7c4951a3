package inspect

import (
	"testing"

	"github.com/capstan-fs/capstan/mds"
)

// A path of the volume is asked of the rank whose subtree is the nearest above it.
func TestBelowSubtree(t *testing.T) {
	ranks := []RankSubtrees{
		{Rank: 0, Subtrees: []mds.Subtree{{Ino: "0x1", Path: "/"}, {Ino: "0x5", Path: "/a/b/c"}}},
		{Rank: 1, Subtrees: []mds.Subtree{{Ino: "0x3", Path: "/a/b"}}},
	}
	for path, want := range map[string]struct {
		rank int
		in   string
	}{
		"/":        {0, "0x1/"},
		"/a":       {0, "0x1/a"},
		"/a/bb":    {0, "0x1/a/bb"},
		"/a/b":     {1, "0x3"},
		"/a/b/f":   {1, "0x3/f"},
		"/a/b/c/f": {0, "0x5/f"},
	} {
		if owner, in := belowSubtree(ranks, path); len(owner) != 1 || owner[0].Rank != want.rank || in != want.in {
			t.Errorf("%s: %s of %v, want %s of rank %d", path, in, owner, want.in, want.rank)
		}
	}
}
