package churn

import (
	"encoding/json"
	"fmt"
	"path"
	"strings"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

func (w *world) mirrorTarget() string { return path.Join(w.standby.Dir, "mnt", homesDir) }

// mirror runs a round to the second cluster, and compares its snapshot there with the model.
func mirror(t *turn) error {
	output, ok, err := t.capstan("mirror %s %s --json", t.abs(homesDir), t.mirrorTarget())
	if err != nil || !ok && t.gaveUpRightly(output) {
		return err
	}
	if !ok && t.mirrorSnapshots && strings.Contains(output, "it has snapshots") && strings.Contains(output, "the round is incomplete") {
		if err := t.dropMirrorSnapshots(); err != nil {
			return err
		}
		return mirror(t)
	}
	// A quota between two names turns them into copies, which the model allows.
	output, _, linksCopied := strings.Cut(output, "capstan: the target lacks some owners or hard links")
	if !ok && !linksCopied {
		return t.report(finding{rule: commandWorks, text: output})
	}
	var round struct{ Snapshot string }
	if err := json.Unmarshal([]byte(output), &round); err != nil {
		return fmt.Errorf("the mirror printed %q: %w", output, err)
	}
	for _, h := range t.homes {
		template := finding{rule: faithfulCopy, facts: inSnapshot}
		if err := t.checkTree(path.Join(round.Snapshot, h.name()), h.tree, template); err != nil {
			return err
		}
	}
	return nil
}

// snapshotMirror has a user try to take a snapshot of a directory of theirs in the mirror's target.
// That may fail: the directory may not be there yet.
func snapshotMirror(t *turn) error {
	dir, err := t.some(t.home.tree, filetree.Entry.IsDir)
	if err != nil {
		return err
	}
	r, err := t.do(differ.Step{Op: "mkdir", Path: path.Join(t.mirrorTarget(), t.home.name(), dir, ".snap/mine"), Mode: 0o755})
	if err == nil && r.Errno == 0 {
		t.mirrorSnapshots = true
	}
	return err
}

// dropMirrorSnapshots searches for them, because rounds rename directories.
func (t *turn) dropMirrorSnapshots() error {
	t.mirrorSnapshots = false
	const each = `if [ -d "$dir/.snap/mine" ]; then rmdir "$dir/.snap/mine" || exit; fi`
	return site.Shell(t.standby, fmt.Sprintf("for dir in $(find %s -type d); do %s; done", t.mirrorTarget(), each))
}
