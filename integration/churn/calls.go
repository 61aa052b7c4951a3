package churn

import (
	"errors"
	"fmt"
	"path"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// fd is the only descriptor that an operation uses.
const fd = 1

func onFile(op string) differ.Step { return differ.Step{Op: op, FD: fd} }

// outcome is how a sequence of calls has ended.
type outcome int

const (
	succeeded outcome = iota
	failed            // a call has failed, wholly or in part, and the model has all the rest
	inDoubt           // a fault has left open how much was done
)

// withFile opens a file, makes the calls and closes it. While a fault may lose buffered data, it
// always syncs the file.
func (t *turn) withFile(name string, flags int, steps ...differ.Step) error {
	open := differ.Step{Op: "open", FD: fd, Path: name, Flags: flags | unix.O_NOFOLLOW, Mode: 0o644}
	steps = slices.Insert(steps, 0, open)
	if t.harm.Full || t.destroyed || t.mount == t.harm.Victim || t.oneIn(3) {
		steps = append(steps, onFile("fsync"))
	}
	return t.calls(append(steps, onFile("close"))...)
}

// calls makes each call on the mount and then on the model, until one fails. Paths start at the home.
func (t *turn) calls(steps ...differ.Step) error {
	before := t.home.tree
	names := namedBy(steps)
	end, last := succeeded, differ.Step{}
	var err error
	for _, last = range steps {
		end, err = t.call(last, names)
		if err != nil {
			return err
		}
		if end != succeeded {
			break
		}
	}
	if err := errors.Join(t.releaseFiles(), t.home.reload()); err != nil {
		return err
	}
	synced := slices.ContainsFunc(steps, func(s differ.Step) bool { return s.Op == "fsync" })
	writes := slices.ContainsFunc(steps, func(s differ.Step) bool { return s.Op == "pwrite" || s.Op == "fallocate" })
	switch {
	case t.destroyed && writes && end != succeeded && last.Op != "open" && last.Op != "pread":
		// The damage hides how much was done. So empty the file, as before a restore.
		return t.withFile(steps[0].Path, unix.O_WRONLY|unix.O_TRUNC)
	case end == inDoubt, t.mount == t.harm.Victim && (end == failed || !synced):
		return t.resolveDoubt(before, names)
	case end == failed && last.Op == "fallocate":
		if err := t.adoptZeros(steps[0].Path, last); err != nil {
			return err
		}
		fallthrough
	case end == failed:
		return t.checkUnchanged(last, nearQuota.when(mayExceedQuota(before, names, last.Off+last.Len)))
	}
	return nil
}

func (t *turn) call(s differ.Step, names []string) (outcome, error) {
	got, err := t.do(rooted(s, t.inHome(".")))
	if err != nil {
		return failed, err
	}
	refusals := t.refusals(s, names)
	writesBack := s.Op == "fsync" || s.Op == "close"
	switch refused := slices.Contains(refusals, got.Errno); {
	case got.Errno != 0 && t.mount == t.harm.Victim, refused && writesBack:
		return inDoubt, nil
	case refused:
		t.refused.add(s.Op + " " + unix.ErrnoName(got.Errno))
		return failed, nil
	}
	// A call that meets an error half way returns the count so far.
	transfers := s.Op == "pwrite" || s.Op == "pread" && (t.destroyed || t.mount == t.harm.Victim)
	short := transfers && got.Errno == 0 && got.Count > 0 && got.Count < s.Len
	if short && (len(refusals) > 0 || t.mount == t.harm.Victim) {
		s.Len = got.Count
	}
	want, err := t.onModel(s)
	switch {
	case err != nil:
		return failed, err
	case got.String() != want.String():
		text := fmt.Sprintf("got %v, want %v", got, want)
		return inDoubt, t.report(finding{rule: sameResult, step: s, text: text})
	case got.Errno != 0 || short:
		return failed, nil
	}
	return succeeded, nil
}

// onModel uses the same process as the mount's call, with a descriptor of its own.
func (t *turn) onModel(s differ.Step) (differ.Result, error) {
	switch {
	case s.Op == "fsync":
		return differ.Result{}, nil
	case s.FD != 0:
		s.FD++
	case s.Arg == filetree.QuotaXattr:
		s.Arg = filetree.LocalQuotaXattr
	}
	return t.execute(rooted(s, t.home.model))
}

// releaseFiles closes what a failed call has left open. A close may fail for the same reason.
func (t *turn) releaseFiles() error {
	r, err := t.execute(differ.Step{Op: "reset"})
	excused := t.harm.Full || t.destroyed || t.mount == t.harm.Victim
	if err == nil && r.Errno != 0 && !excused {
		return t.report(finding{rule: sameResult, text: "close failed with " + r.String()})
	}
	return err
}

// refusals lists the errors that the mount may return although the model would not.
func (t *turn) refusals(s differ.Step, names []string) (errnos []unix.Errno) {
	tree := t.home.tree
	frees := slices.Contains([]string{"unlink", "rmdir"}, s.Op)
	if t.harm.Full && !frees {
		errnos = append(errnos, unix.ENOSPC)
	}
	if t.destroyed && !frees {
		errnos = append(errnos, unix.EIO)
	}
	if s.Op != "fsync" && s.Op != "close" && !frees && mayExceedQuota(tree, names, s.Off+s.Len+t.home.formerStates.current()) {
		errnos = append(errnos, unix.EDQUOT)
	}
	if hasTwoPaths(s) && tree.QuotaRoot(s.Path) != tree.QuotaRoot(s.Arg) {
		errnos = append(errnos, unix.EXDEV)
	}
	return errnos
}

// resolveDoubt accepts any state of what the calls have named, and nothing else.
func (t *turn) resolveDoubt(before filetree.Tree, names []string) error {
	if t.mount == t.harm.Victim {
		// An evicted mount replays its changes when it returns, so the doubt lasts until then. The sync
		// fails if the mount has died or lost them, which ends the doubt too.
		end := t.history.begin("capstan sync on " + t.mount.Name)
		end(fmt.Sprint(site.Shell(t.mount.Node, "capstan sync mnt")))
	}
	got, err := t.readHome(t.soundMount(t.mount))
	if err != nil {
		return err
	}
	findings := differences(got, t.home.tree, finding{rule: staysInside, where: t.home.dir()})
	findings = slices.DeleteFunc(findings, func(f finding) bool { return reaches(before, names, f.diff.Path) })
	if err := t.report(findings...); err != nil {
		return err
	}
	return t.home.adopt(got)
}

func hasTwoPaths(s differ.Step) bool { return s.Op == "rename" || s.Op == "link" }

// rooted makes a step's paths absolute.
func rooted(s differ.Step, dir string) differ.Step {
	if s.Path != "" {
		s.Path = path.Join(dir, s.Path)
	}
	if hasTwoPaths(s) {
		s.Arg = path.Join(dir, s.Arg)
	}
	return s
}

func namedBy(steps []differ.Step) (names []string) {
	for _, s := range steps {
		if s.Path != "" {
			names = append(names, s.Path)
		}
		if hasTwoPaths(s) {
			names = append(names, s.Arg)
		}
	}
	return names
}
