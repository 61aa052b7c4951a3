package churn

import (
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/differ"
)

// snapshotGroup snapshots all homes with one request. Each gets the snapshot, or none does.
func snapshotGroup(t *turn) error {
	name := t.unique("g")
	var dirs []string
	for _, h := range t.homes {
		dirs = append(dirs, t.abs(h.dir()))
		if err := t.makeRoomForSnapshot(h); err != nil {
			return err
		}
	}
	began := time.Now()
	output, ok, err := t.capstan("snap create %s %s", name, strings.Join(dirs, " "))
	if err != nil {
		return err
	}
	gaveUp := strings.Contains(output, unix.EBUSY.Error()) && t.snapshotMayGiveUp(began)
	if !ok && !gaveUp && !t.gaveUpRightly(output) {
		return t.report(finding{rule: commandWorks, text: output})
	}
	for _, h := range t.homes {
		s := snapshot{dir: path.Join(h.dir(), ".snap", name), own: true, tree: h.tree}
		if ok {
			h.snapshots = append(h.snapshots, s)
			err = t.as(0, t.soundMount()).checkSnapshot(s)
		} else {
			err = t.checkNotTaken(s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (t *turn) makeRoomForSnapshot(h *home) error {
	own := slices.DeleteFunc(slices.Clone(h.snapshots), func(s snapshot) bool { return !s.own })
	if len(own) < keptSnapshots {
		return nil
	}
	h.forget(own[0].dir)
	return t.rmdirSnapshot(own[0].dir)
}

func (t *turn) checkNotTaken(s snapshot) error {
	step := differ.Step{Op: "readdir", Path: t.abs(s.dir)}
	r, err := t.do(step)
	if err != nil || r.Errno == unix.ENOENT {
		return err
	}
	return t.report(finding{rule: oneInstant, step: step, text: "its group has failed, but this returned " + r.String()})
}
