package churn

import (
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

// someDirInSnapshot returns a snapshot of the home, and the path of a directory in it.
func (t *turn) someDirInSnapshot() (s snapshot, dir string, err error) {
	if s, err = t.someSnapshot(t.home); err != nil {
		return s, "", err
	}
	dir, err = t.some(s.tree, filetree.Entry.IsDir)
	return s, dir, err
}

// checkCopy follows a command that was given dir. The rest of the home must be as before, and dir must
// equal want, unless that is nil. The model then adopts the result, whose hard links between dir and
// the rest are not specified.
func (t *turn) checkCopy(dir string, want filetree.Tree) error {
	before := t.home.tree
	got, err := t.readHome(t.soundMount())
	if err != nil {
		return err
	}
	findings := differences(got.Without(dir), before.Without(dir), finding{rule: staysInside, where: t.home.dir()})
	for name := range got {
		if strings.HasPrefix(path.Base(name), ".capstan-") {
			findings = append(findings, finding{rule: failedCall, where: t.home.dir(), text: name + " was left behind"})
		}
	}
	if want != nil {
		template := finding{rule: faithfulCopy, where: path.Join(t.home.dir(), dir)}
		findings = append(findings, differences(got.Sub(dir), want, template)...)
	}
	if err := t.report(findings...); err != nil {
		return err
	}
	return t.home.adopt(got)
}

// noCluster matches the errors of a command that has given up connecting during a long outage.
var noCluster = regexp.MustCompile(`no monitor answers|there is no quorum|no session with the MDS|root directory /`)

func clone(t *turn) error {
	s, dir, err := t.someDirInSnapshot()
	if err != nil {
		return err
	}
	source := s.tree.Sub(dir)
	name, err := t.newName("c")
	if err != nil || len(t.home.tree)+len(source) > 3*maxEntries/2 {
		return errSkipped
	}
	began := time.Now()
	output, ok, err := t.capstan("snap clone %s %s", t.abs(s.dir, dir), t.inHome(name))
	if err != nil {
		return err
	}
	if ok {
		return t.checkCopy(name, source)
	}
	overQuota := strings.Contains(output, "quota exceeded") && mayExceedQuota(t.home.tree, []string{name}, bytesIn(source))
	unreachable := noCluster.MatchString(output) && time.Since(began) >= 10*time.Second
	if !overQuota && !unreachable && !t.gaveUpRightly(output) {
		return t.report(finding{rule: commandWorks, text: output})
	}
	return t.checkHome(t.mount, finding{rule: failedCall, text: output})
}

// restore rolls a directory back. Its owner does that if no privilege is needed, and otherwise root.
func restore(t *turn) error {
	s, dir, err := t.someDirInSnapshot()
	if err != nil {
		return err
	}
	live, want := t.home.tree, s.tree.Sub(dir)
	mayWriteParent := int(live[path.Dir(dir)].UID) == t.uid
	quotas := live.Paths(hasQuota)
	if !ownsAll(want, t.uid) || !ownsAll(live.Sub(dir), t.uid) || !mayWriteParent || t.oneIn(2) ||
		!slices.Equal(want.Paths(hasQuota), live.Sub(dir).Paths(hasQuota)) {
		t.uid = 0
	}
	if root := want["."]; live[dir].Quota != "" { // the directory keeps its own
		root.Quota = live[dir].Quota
		want["."] = root
	}
	if !s.own {
		t.restoringFromRoot.Lock()
		defer t.restoringFromRoot.Unlock()
	}
	if t.uid != 0 && slices.ContainsFunc(quotas, func(project string) bool { return filetree.Within(dir, project) }) {
		defer t.home.formerStates.add(bytesIn(live.Sub(dir)))
	}
	output, ok, err := t.capstan("snap restore %s", t.abs(s.dir, dir))
	switch {
	case err != nil:
		return err
	case !ok && (!canRestore(live, dir) || t.mayLackRoom(output, quotas, want)):
		return t.checkHome(t.mount, finding{rule: failedCall, text: output})
	case !ok:
		want = nil
		err = t.judgeFailedRestore(quotas, output)
	}
	if err != nil {
		return err
	}
	return errors.Join(t.checkCopy(dir, want), t.dropFormerState(output))
}

func hasQuota(e filetree.Entry) bool { return e.Quota != "" }

// mayLackRoom accepts a restore that has refused to begin.
func (t *turn) mayLackRoom(output string, quotas []string, want filetree.Tree) bool {
	refused := strings.Contains(output, "there is no room for both") || strings.Contains(output, "the restored state exceeds")
	// The restore of a deleted directory saves no former state.
	began := formerState.MatchString(output) || strings.Contains(output, "the copy is incomplete") ||
		strings.Contains(output, "is copied, but is not durable yet")
	if t.gaveUpRightly(output) && !began {
		return true
	}
	return refused && (t.harm.Full || mayExceedQuota(t.home.tree, quotas, bytesIn(want)))
}

func (t *turn) judgeFailedRestore(quotas []string, output string) error {
	if len(quotas) > 0 && strings.Contains(output, "hard links became copies because of a quota") {
		return nil
	}
	if t.gaveUpRightly(output) { // the last room went while it ran
		return nil
	}
	return t.report(finding{rule: commandWorks, text: output})
}

// formerState matches the snapshot in which a restore has saved what it replaced.
var formerState = regexp.MustCompile(`former state is in "?\S*/mnt/(\S+/before-restore-[^"\s]+)`)

func (t *turn) dropFormerState(output string) error {
	match := formerState.FindStringSubmatch(output)
	if match == nil {
		return nil
	}
	return t.as(0, t.mount).rmdirSnapshot(match[1])
}

// restoreLink has root restore a name that a user has made a symlink. That may change no home.
func restoreLink(t *turn) error {
	s, err := t.someSnapshot(t.home)
	if err != nil {
		return err
	}
	name, err := t.some(s.tree, filetree.Entry.IsSymlink)
	if err != nil {
		return err
	}
	target := s.tree[name].Target
	if victim := t.harm.Victim; victim != nil && filetree.Within(target, victim.Mountpoint()) {
		return errSkipped
	}
	output, _, err := t.capstan("snap restore %s", t.abs(s.dir, name))
	if err != nil {
		return err
	}
	for _, h := range t.homes {
		got, err := t.read(t.abs(h.dir()))
		if err != nil {
			return err
		}
		template := finding{rule: staysInside, where: h.dir(), text: output}
		if err := t.report(differences(got, h.tree, template)...); err != nil {
			return err
		}
		if err := h.adopt(got); err != nil {
			return err
		}
	}
	return t.dropFormerState(output)
}
