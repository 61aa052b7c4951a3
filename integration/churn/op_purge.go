package churn

import (
	"fmt"
	"path"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// purge deletes the files of a directory that have rested for a second, but exempts about half of the
// names. It may delete nothing else, and must count what it has deleted.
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
	output, ok, err := t.capstan("purge %s --unused 1s --apply%s", t.inHome(dir), &exemptions)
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
	neverBegan := !ok && deleted == 0 && noCluster.MatchString(output)
	if !neverBegan && (!ok || !strings.Contains(output, fmt.Sprintf("deleted %d of ", deleted))) {
		return t.report(finding{rule: commandWorks, text: fmt.Sprintf("%d names are gone after: %s", deleted, output)})
	}
	return t.checkCopy(dir, want)
}
