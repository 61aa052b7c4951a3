package churn

import (
	"fmt"
	"path"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/differ"
)

// hoardRounds is enough: the third snapshot of a file that half fills a quota would exceed it.
const hoardRounds = 3

// hoard has a user misuse snapshots in a directory of their own, which the model does not have. They
// try to keep more than its quota, and to get rid of root's snapshot and schedule. Root then removes it.
func hoard(t *turn) error {
	if t.harm.Full {
		return errSkipped
	}
	root, dir := t.as(0, t.mount), t.unique(fmt.Sprint("hoard", t.uid))
	_, err := root.succeed(differ.Step{Op: "mkdir", Path: t.abs(dir), Mode: 0o755},
		differ.Step{Op: "setxattr", Path: t.abs(dir), Arg: "ceph.dir.pin", Value: fmt.Append(nil, t.rng.IntN(ranks))},
		differ.Step{Op: "setxattr", Path: t.abs(dir), Arg: "ceph.quota.max_bytes", Value: fmt.Append(nil, 2*objectBytes)},
		differ.Step{Op: "chown", Path: t.abs(dir), UID: t.uid, GID: t.uid})
	if err == nil {
		err = t.overwriteAfterSnapshots(dir)
	}
	if err == nil {
		err = t.fightProtection(dir)
	}
	if err != nil {
		return err
	}
	return root.command("snap rmtree %s --yes", t.abs(dir))
}

func (t *turn) overwriteAfterSnapshots(dir string) error {
	for round := range hoardRounds {
		open := differ.Step{Op: "open", FD: fd, Path: t.abs(dir, "f"), Flags: unix.O_WRONLY | unix.O_CREAT, Mode: 0o644}
		if _, err := t.succeed(open, t.pwrite(0, objectBytes), onFile("fsync"), onFile("close")); err != nil {
			return err
		}
		began := time.Now()
		step := differ.Step{Op: "mkdir", Path: t.abs(dir, ".snap", fmt.Sprint(round)), Mode: 0o755}
		r, err := t.do(step)
		gaveUp := r.Errno == unix.EBUSY && time.Since(began) >= time.Minute
		switch last := round == hoardRounds-1; {
		case err != nil || gaveUp || last && r.Errno == unix.EDQUOT:
			return err
		case last || r.Errno != 0:
			return t.report(finding{rule: limitHolds, step: step, text: "the snapshot's mkdir returned " + r.String()})
		}
	}
	return nil
}

func (t *turn) fightProtection(dir string) error {
	root, snapshot := t.as(0, t.mount), path.Join(dir, ".snap/audit")
	taken, err := root.mkdirSnapshot(snapshot)
	if err != nil || !taken {
		return err
	}
	if err := root.command("snap protect %s", t.abs(snapshot)); err != nil {
		return err
	}
	if err := root.command("snap schedule %s --every 24h --keep-last 1 --protected --expendable", t.abs(dir)); err != nil {
		return err
	}
	for _, attempt := range []string{"snap schedule %s --remove", "snap protect --off %s/.snap/audit"} {
		output, ok, err := t.capstan(attempt, t.abs(dir))
		if err != nil {
			return err
		}
		if ok || !strings.Contains(output, "not permitted") {
			return t.report(finding{rule: staysInside, text: "a user has overruled root: " + output})
		}
	}
	return t.forbidden(differ.Step{Op: "rmdir", Path: t.abs(snapshot)})
}
