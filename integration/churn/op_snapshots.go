package churn

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// keptSnapshots is how many a home keeps, and homesDir too.
const keptSnapshots = 3

// mkdirSnapshot takes a snapshot, unless the cluster is full or gives up waiting for a slow host.
func (t *turn) mkdirSnapshot(dir string) (taken bool, err error) {
	began := time.Now()
	s := differ.Step{Op: "mkdir", Path: t.abs(dir), Mode: 0o755}
	r, err := t.do(s)
	noSpace := r.Errno == unix.ENOSPC && t.harm.Full
	gaveUp := r.Errno == unix.EBUSY && t.snapshotMayGiveUp(began)
	if err != nil || noSpace || gaveUp {
		return false, err
	}
	if r.Errno != 0 {
		return false, t.report(finding{rule: sameResult, step: s, text: "it failed with " + r.String()})
	}
	return true, nil
}

// snapshotMayGiveUp reports whether it has waited long enough, or may have met the eviction of a writer.
func (t *turn) snapshotMayGiveUp(began time.Time) bool {
	return t.harm.Victim != nil || time.Since(began) >= time.Minute
}

func (t *turn) rmdirSnapshot(dir string) error {
	_, err := t.succeed(differ.Step{Op: "rmdir", Path: t.abs(dir)})
	return err
}

// forbidden makes a call that the caller has no right to.
func (t *turn) forbidden(s differ.Step) error {
	r, err := t.do(s)
	refused := r.Errno == unix.EPERM || r.Errno == unix.EACCES || r.Errno == unix.ENOSPC && t.harm.Full
	if err != nil || refused {
		return err
	}
	return t.report(finding{rule: staysInside, step: s, text: "another user's call returned " + r.String()})
}

// takeSnapshot adds a snapshot of the home, and deletes an old one. Other users can do neither.
func takeSnapshot(t *turn) error {
	h := t.home
	s := snapshot{dir: path.Join(h.dir(), ".snap", t.unique("s")), own: true, tree: h.tree}
	own := slices.DeleteFunc(slices.Clone(h.snapshots), func(s snapshot) bool { return !s.own })
	if t.uid != 0 && t.uid != h.uid {
		if len(own) > 0 && t.oneIn(2) {
			return t.forbidden(differ.Step{Op: "rmdir", Path: t.abs(own[0].dir)})
		}
		return t.forbidden(differ.Step{Op: "mkdir", Path: t.abs(s.dir), Mode: 0o755})
	}
	if len(own) >= keptSnapshots {
		old := pick(t.rng, own...)
		h.forget(old.dir)
		if err := t.rmdirSnapshot(old.dir); err != nil {
			return err
		}
	}
	taken, err := t.mkdirSnapshot(s.dir)
	if err != nil || !taken {
		return err
	}
	h.snapshots = append(h.snapshots, s)
	return t.as(0, t.soundMount()).checkSnapshot(s)
}

// forget drops the snapshots at or below dir from the model.
func (h *home) forget(dir string) {
	h.snapshots = slices.DeleteFunc(h.snapshots, func(s snapshot) bool { return filetree.Within(s.dir, dir) })
}

func (t *turn) someSnapshot(h *home) (snapshot, error) {
	if len(h.snapshots) == 0 {
		return snapshot{}, errSkipped
	}
	return pick(t.rng, h.snapshots...), nil
}

func readSnapshot(t *turn) error {
	s, err := t.someSnapshot(t.home)
	if err != nil {
		return err
	}
	return t.checkSnapshot(s)
}

// snapshotAllHomes takes a snapshot of homesDir, which spans the ranks.
func snapshotAllHomes(t *turn) error {
	if len(t.rootSnapshots) >= keptSnapshots {
		old := t.rootSnapshots[0]
		t.rootSnapshots = t.rootSnapshots[1:]
		for _, h := range t.homes {
			h.forget(old)
		}
		if err := t.rmdirSnapshot(old); err != nil {
			return err
		}
	}
	dir := path.Join(homesDir, ".snap", t.unique("all"))
	taken, err := t.mkdirSnapshot(dir)
	if err != nil || !taken {
		return err
	}
	t.rootSnapshots = append(t.rootSnapshots, dir)
	for _, h := range t.homes {
		h.snapshots = append(h.snapshots, snapshot{dir: path.Join(dir, h.name()), tree: h.tree})
	}
	return nil
}

// symlink points at a directory in a snapshot of any home. No operation follows it on purpose.
func symlink(t *turn) error {
	s, err := t.someSnapshot(pick(t.rng, t.homes...))
	if err != nil {
		return err
	}
	name, err := t.newName("y")
	if err != nil {
		return err
	}
	return t.calls(differ.Step{Op: "symlink", Path: name, Arg: t.abs(s.dir)})
}

// schedule has the cluster take snapshots while files change. Each must show a state that the home
// had. A home gets one schedule only, because a last snapshot may still follow the removal.
func schedule(t *turn) error {
	if t.home.scheduled || t.harm.Full {
		return errSkipped
	}
	t.home.scheduled = true
	if err := t.command("snap schedule %s --every 1s --keep-last 1000", t.inHome(".")); err != nil {
		return err
	}
	states := []filetree.Tree{t.home.tree}
	var names []string
	for ; len(names) < 2; time.Sleep(pace) {
		err := t.perform(pick(t.rng, fileOperations...))
		if err != nil && !errors.Is(err, errSkipped) {
			return err
		}
		states = append(states, t.home.tree)
		if names, err = t.scheduledSnapshots(); err != nil {
			return err
		}
	}
	if err := t.command("snap schedule %s --remove", t.inHome(".")); err != nil {
		return err
	}
	for _, name := range names {
		if err := t.checkScheduled(path.Join(t.home.dir(), ".snap", name), states); err != nil {
			return err
		}
	}
	return nil
}

func (t *turn) scheduledSnapshots() ([]string, error) {
	r, err := t.succeed(differ.Step{Op: "readdir", Path: t.inHome(".snap")})
	names := strings.FieldsFunc(r.Text, func(c rune) bool { return strings.ContainsRune("[] /", c) })
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "scheduled-") }), err
}

func (t *turn) checkScheduled(dir string, states []filetree.Tree) error {
	got, err := t.read(t.abs(dir))
	if err != nil {
		return err
	}
	for i, from := range states {
		to := states[min(i+1, len(states)-1)]
		if isBetween(withoutQuotas(got), withoutQuotas(from), withoutQuotas(to)) {
			return t.rmdirSnapshot(dir)
		}
	}
	text := fmt.Sprintf("it is none of %d states; against the first: %v", len(states), filetree.Diff(got, states[0]))
	return t.report(finding{rule: oneInstant, where: dir, text: text})
}
