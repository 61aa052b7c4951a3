package churn

import (
	"errors"
	"path"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// undelete has a user delete a file just after a snapshot, and bring it back. No other snapshot may come or go
// meanwhile, since the command chooses among those of all ancestors.
func undelete(t *turn) error {
	before := t.home.tree
	name, err := t.some(before, filetree.Entry.IsFile)
	if err != nil {
		return err
	}
	unprivileged := ownsAll(before.Sub(path.Dir(name)), t.uid) && int(before[name].GID) == t.uid
	if !unprivileged || t.harm.Full || len(before.Paths(hasQuota)) > 0 {
		return errSkipped
	}
	snapshot, root := path.Join(t.home.dir(), ".snap", t.unique("u")), t.as(0, t.mount)
	if taken, err := root.mkdirSnapshot(snapshot); !taken {
		return err
	}
	err = t.calls(differ.Step{Op: "unlink", Path: name})
	if _, stayed := t.home.tree[name]; err == nil && !stayed {
		err = t.bringBack(name, before.Sub(name))
	}
	return errors.Join(err, root.rmdirSnapshot(snapshot))
}

func (t *turn) bringBack(name string, want filetree.Tree) error {
	output, ok, err := t.capstan("undelete %s", t.inHome(name))
	switch {
	case err != nil:
		return err
	case !ok && t.gaveUpRightly(output):
		want = nil
	case !ok || !strings.Contains(output, "1 restored"):
		return t.report(finding{rule: commandWorks, text: output})
	}
	return t.checkCopy(name, want)
}
