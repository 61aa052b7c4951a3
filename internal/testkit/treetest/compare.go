package treetest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// Edited returns a copy in which edit has changed each entry, to hide what may differ.
func (tree Tree) Edited(edit func(*Entry)) Tree {
	edited := Tree{}
	for name, e := range tree {
		edit(&e)
		edited[name] = e
	}
	return edited
}

// Equal ends the test if the trees differ, and prints the first differences.
func Equal(t testing.TB, got, want Tree) {
	t.Helper()
	const maxReports = 10
	if diffs := diff(got, want); len(diffs) > 0 {
		t.Fatalf("%d names differ:\n%s", len(diffs), strings.Join(diffs[:min(len(diffs), maxReports)], "\n"))
	}
}

func diff(got, want Tree) (diffs []string) {
	both := Tree{}
	maps.Copy(both, got)
	maps.Copy(both, want)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		switch g, w := got[name], want[name]; {
		case g == w:
		case g == Entry{}:
			diffs = append(diffs, fmt.Sprintf("%q is missing", name))
		case w == Entry{}:
			diffs = append(diffs, fmt.Sprintf("%q should not exist", name))
		default:
			diffs = append(diffs, fmt.Sprintf("%q\n\t got %+v\n\twant %+v", name, g, w))
		}
	}
	return diffs
}

// Describe reads all that a copy must keep, except access times.
func Describe(t testing.TB, root string) Tree {
	t.Helper()
	tree := Read(t, root, Owner|HardLinks|Contents|AllXattrs|Mtime|Space)
	return tree.Edited(func(e *Entry) { e.Allocated -= e.Allocated % (1 << 20) }) // block sizes differ
}

// Same ends the test unless the directory got is a copy of want.
func Same(t testing.TB, want, got string) {
	t.Helper()
	original := Describe(t, want)
	Equal(t, Describe(t, got), original)
}
