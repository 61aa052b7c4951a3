package churn

import (
	"errors"
	"fmt"
	"os/exec"
	"path"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// turn is one operation in progress.
type turn struct {
	*worker
	op    string
	mount *site.Client
	uid   int // of the caller

	commandTook time.Duration // the last one
}

func (wk *worker) newTurn(op string, mount *site.Client) *turn {
	return &turn{worker: wk, op: op, mount: mount, uid: wk.home.uid}
}

// as returns the turn with another caller and mount.
func (t *turn) as(uid int, mount *site.Client) *turn {
	return &turn{worker: t.worker, op: t.op, mount: mount, uid: uid}
}

// abs returns the path through the turn's mount of what lies at these elements below the root.
func (t *turn) abs(elements ...string) string {
	return path.Join(t.mount.Mountpoint(), path.Join(elements...))
}

// inHome returns the path through the turn's mount of a name in the home.
func (t *turn) inHome(name string) string { return t.abs(t.home.dir(), name) }

// do makes a call with absolute paths, and records it.
func (t *turn) do(s differ.Step) (differ.Result, error) {
	call := strings.ReplaceAll(s.Call(), t.mount.Mountpoint(), "")
	end := t.history.begin(fmt.Sprintf("%s: %d on %s: %s", t.op, t.uid, t.mount.Name, call))
	r, err := t.execute(s)
	end(r.String())
	return r, err
}

func (t *turn) execute(s differ.Step) (differ.Result, error) {
	process, err := t.processes.of(t.uid)
	if err != nil {
		return differ.Result{}, err
	}
	r, err := process.Do(s, site.Patience)
	if err != nil {
		return r, fmt.Errorf("%s: %w", s.Call(), err)
	}
	return r, nil
}

// succeed makes calls that the model has no part in, and that may not fail. It returns the last result.
func (t *turn) succeed(steps ...differ.Step) (r differ.Result, err error) {
	for _, s := range steps {
		if r, err = t.do(s); err != nil {
			return r, err
		}
		if r.Errno != 0 {
			return r, t.report(finding{rule: sameResult, step: s, text: "it failed with " + r.String()})
		}
	}
	return r, nil
}

// capstan runs the program as the caller, on the mount's host. ok says whether its exit status is 0.
func (t *turn) capstan(format string, args ...any) (output string, ok bool, err error) {
	line := fmt.Sprintf(format, args...)
	end := t.history.begin(fmt.Sprintf("%s: %d on %s: capstan %s", t.op, t.uid, t.mount.Name, line))
	prefix := ""
	if t.uid != 0 {
		prefix = fmt.Sprintf("env -u CAPSTAN_CONF setpriv --reuid %d --regid %[1]d --clear-groups ", t.uid)
	}
	began := time.Now()
	output, err = t.mount.Run(prefix + t.program + " " + line)
	t.commandTook = time.Since(began)
	end(output)
	if _, failed := errors.AsType[*exec.ExitError](err); failed {
		return output, false, nil
	}
	return output, err == nil, err
}

// command runs capstan, which has to succeed unless it gave up rightly. It returns errSkipped then.
func (t *turn) command(format string, args ...any) error {
	output, ok, err := t.capstan(format, args...)
	switch {
	case err != nil || ok:
		return err
	case t.gaveUpRightly(output):
		return errSkipped
	}
	return t.report(finding{rule: commandWorks, text: output})
}

// gaveUpRightly reports whether the last command has met a full cluster, or OSDs that took no writes for
// as long as a sync waits.
func (t *turn) gaveUpRightly(output string) bool {
	stalled := t.commandTook >= client.FlushStall && strings.Contains(output, "ceph.mount.sync: input/output error")
	return stalled || t.harm.Full && strings.Contains(output, "no space left on device")
}

// report judges findings of this operation.
func (t *turn) report(findings ...finding) error {
	for i := range findings {
		findings[i].op = t.op
		findings[i].facts |= clusterFull.when(t.harm.Full)
	}
	return t.judge(findings...)
}

// some returns a random path of a tree whose entry keep accepts, or errSkipped.
func (t *turn) some(tree filetree.Tree, keep func(filetree.Entry) bool) (string, error) {
	paths := tree.Paths(keep)
	if len(paths) == 0 {
		return "", errSkipped
	}
	return pick(t.rng, paths...), nil
}

// maxEntries keeps a home cheap to read.
const maxEntries = 24

// newName returns a name that has never been used, in a random directory. It returns errSkipped in a
// home that is large enough.
func (t *turn) newName(prefix string) (string, error) {
	if len(t.home.tree) >= maxEntries {
		return "", errSkipped
	}
	dir, err := t.some(t.home.tree, filetree.Entry.IsDir)
	return path.Join(dir, t.unique(prefix)), err
}

func (t *turn) unique(prefix string) string {
	t.serial++
	return fmt.Sprintf("%s%d-%d", prefix, t.home.uid-firstUID, t.serial)
}

func (t *turn) oneIn(n int) bool { return t.rng.IntN(n) == 0 }
