package churn

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// purge deletes the files of a directory that have rested for a second, but exempts about half of the
// names. It may delete nothing else but empty directories, and must count the files. A recorded
// purge must also list them.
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
		if t.oneIn(2) && !want[name].IsSymlink() { // a link could be exempt only with its target
			fmt.Fprintf(&exemptions, " --exclude '/%s'", name)
		} else {
			candidates = append(candidates, name)
		}
	}
	if len(candidates) == 0 {
		return errSkipped
	}
	emptyDirs := t.oneIn(2)
	record := ""
	if t.oneIn(2) && !t.harm.Full {
		record = " --record " + t.home.name()
	}
	output, ok, err := t.capstan("purge %s --unused 1s --apply --empty-dirs=%t%s%s", t.inHome(dir), emptyDirs, &exemptions, record)
	if err != nil {
		return err
	}
	after, err := t.readHome(t.soundMount())
	if err != nil {
		return err
	}
	var deleted []string
	for _, name := range candidates {
		if _, stays := after[path.Join(dir, name)]; !stays {
			want = want.Without(name)
			deleted = append(deleted, path.Join("/", t.home.dir(), dir, name))
		}
	}
	for _, name := range slices.Backward(want.Paths(filetree.Entry.IsDir)) { // children first
		if _, stays := after[path.Join(dir, name)]; !stays && emptyDirs && mayPurgeDir(want, name) {
			want = want.Without(name)
			t.operations.add("purge of a directory")
		}
	}
	neverBegan := !ok && len(deleted) == 0 && noCluster.MatchString(output)
	if !neverBegan && (!ok || !strings.Contains(output, fmt.Sprintf("deleted %d of ", len(deleted)))) {
		return t.report(finding{rule: commandWorks, text: fmt.Sprintf("%d names are gone after: %s", len(deleted), output)})
	}
	if record != "" && len(deleted) > 0 {
		if err := t.checkPurgeList(output, deleted); err != nil {
			return err
		}
	}
	return t.checkCopy(dir, want)
}

// purgeList matches the part of a purge's summary that names its list.
var purgeList = regexp.MustCompile(`listed in (/\S+\.gz)`)

// checkPurgeList checks that the list of a recorded purge has every path that the purge has deleted.
func (t *turn) checkPurgeList(output string, deleted []string) error {
	named := purgeList.FindStringSubmatch(output)
	if named == nil {
		return t.report(finding{rule: commandWorks, text: "a recorded purge names no list: " + output})
	}
	mount := t.soundMount()
	list, err := mount.Run("zcat " + mount.Mountpoint() + named[1])
	if err != nil {
		return fmt.Errorf("read the list of a purge: %w: %s", err, list)
	}
	for _, name := range deleted {
		if !strings.Contains(list, printable.Escape(name)+"\n") {
			return t.report(finding{rule: commandWorks, text: fmt.Sprintf("the list of a purge lacks %q:\n%s", name, list)})
		}
	}
	t.operations.add("list of a purge")
	return nil
}

// mayPurgeDir reports whether a directory is empty, has no quota, and is not at the top of the purged tree.
func mayPurgeDir(tree filetree.Tree, name string) bool {
	return len(tree.Sub(name)) == 1 && tree[name].Quota == "" && path.Dir(name) != "."
}
