package churn

import (
	"fmt"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// read has root's process read a tree. The test never opens a file on a mount itself: its children
// would inherit the descriptor until their exec, and closing it there blocks while the mount does.
func (t *turn) read(dir string) (filetree.Tree, error) {
	r, err := t.as(0, t.mount).succeed(differ.Step{Op: "tree", Path: dir})
	if err != nil {
		return nil, err
	}
	for name, e := range r.Tree {
		if e.Ino > 1<<53 {
			text := fmt.Sprintf("%s has the number %#x", name, e.Ino)
			return r.Tree, t.report(finding{rule: exactInodes, where: dir, text: text})
		}
	}
	return r.Tree, nil
}

// readHome reads the home through a mount. After the disaster, it takes the data of files that fail
// with EIO from the model.
func (t *turn) readHome(mount *site.Client) (filetree.Tree, error) {
	if mount == t.squashed { // root could not read all of it there
		mount = t.soundMount()
	}
	reader := t.as(0, mount)
	tree, err := reader.read(reader.inHome("."))
	if t.destroyed {
		tree, _ = withoutDamage(tree, t.home.tree)
	}
	return tree, err
}

// differences returns a copy of template for each difference between two trees.
func differences(got, want filetree.Tree, template finding) (findings []finding) {
	for _, template.diff = range filetree.Diff(got, want) {
		findings = append(findings, template)
	}
	return findings
}

// checkTree compares a tree on a mount with what it should be.
func (t *turn) checkTree(dir string, want filetree.Tree, template finding) error {
	got, err := t.read(dir)
	if err != nil {
		return err
	}
	template.where = dir
	return t.report(differences(got, want, template)...)
}

// checkHome compares the home with the model.
func (t *turn) checkHome(mount *site.Client, template finding) error {
	got, err := t.readHome(mount)
	if err != nil {
		return err
	}
	template.where = t.as(0, mount).inHome(".")
	return t.report(differences(got, t.home.tree, template)...)
}

// checkUnchanged follows a call that failed. It reads through the caller's mount, and another.
func (t *turn) checkUnchanged(failed differ.Step, facts fact) error {
	template := finding{rule: failedCall, step: failed, facts: facts | onCallersMount}
	if err := t.checkHome(t.mount, template); err != nil {
		return err
	}
	template.facts = facts
	return t.checkHome(t.soundMount(t.mount), template)
}

// checkSnapshot compares a snapshot with the model of its instant.
func (t *turn) checkSnapshot(s snapshot) error {
	return t.checkTree(t.abs(s.dir), s.tree, finding{rule: faithfulCopy, facts: inSnapshot})
}
