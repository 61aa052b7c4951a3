package churn

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// purge deletes the files of a directory that have rested for a second, but exempts about half of the
// names. It may delete nothing else but empty directories, and must count the files.
func purge(t *turn) error {
	before := t.home.tree
	dir, err := t.some(before, filetree.Entry.IsDir)
	if err != nil {
		return err
	}
	want := before.Sub(dir)
	var exemptions strings.Builder
	var candidates []string
	for _, name := range want.Paths(func(e filetree.Entry) bool { return !e.IsDir() }) {
		if t.oneIn(2) {
			fmt.Fprintf(&exemptions, " --exclude '/%s'", name)
		} else {
			candidates = append(candidates, name)
		}
	}
	if len(candidates) == 0 {
		return errSkipped
	}
	emptyDirs := t.oneIn(2)
	output, ok, err := t.capstan("purge %s --unused 1s --apply --empty-dirs=%t%s", t.inHome(dir), emptyDirs, &exemptions)
	if err != nil {
		return err
	}
	after, err := t.readHome(t.soundMount())
	if err != nil {
		return err
	}
	deleted := 0
	for _, name := range candidates {
		if _, stays := after[path.Join(dir, name)]; !stays {
			want = want.Without(name)
			deleted++
		}
	}
	for _, name := range slices.Backward(want.Paths(filetree.Entry.IsDir)) { // children first
		if _, stays := after[path.Join(dir, name)]; !stays && emptyDirs && mayPurgeDir(want, name) {
			want = want.Without(name)
			t.operations.add("purge of a directory")
		}
	}
	neverBegan := !ok && deleted == 0 && noCluster.MatchString(output)
	if !neverBegan && (!ok || !strings.Contains(output, fmt.Sprintf("deleted %d of ", deleted))) {
		return t.report(finding{rule: commandWorks, text: fmt.Sprintf("%d names are gone after: %s", deleted, output)})
	}
	return t.checkCopy(dir, want)
}

// mayPurgeDir reports whether a directory is empty, has no quota, and is not at the top of the purged tree.
func mayPurgeDir(tree filetree.Tree, name string) bool {
	return len(tree.Sub(name)) == 1 && tree[name].Quota == "" && path.Dir(name) != "."
}
