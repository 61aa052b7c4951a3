package churn

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

const (
	// projectBytes is a directory's quota, which ordinary writes reach.
	projectBytes = 3 * objectBytes
	// beyondLimits is a size that no user's limit allows. Those limits are far above ordinary use.
	beyondLimits = 1 << 30
)

// userLimits says which limits root has given a user. The others are the default ones.
type userLimits struct{ bytes, files bool }

// makeProject gives the home's owner a directory with a quota.
func makeProject(t *turn) error {
	projects := t.home.tree.Paths(func(e filetree.Entry) bool { return e.Quota != "" })
	if len(projects) > 0 {
		return errSkipped
	}
	name := t.unique("p")
	return t.calls(differ.Step{Op: "mkdir", Path: name, Mode: 0o755},
		differ.Step{Op: "setxattr", Path: name, Arg: filetree.QuotaXattr, Value: fmt.Append(nil, projectBytes)},
		differ.Step{Op: "chown", Path: name, UID: t.home.uid, GID: t.home.uid})
}

// limitUser changes one limit of the home's owner, or returns the owner to the default.
func limitUser(t *turn) error {
	if t.harm.Full {
		return errSkipped
	}
	limits := &t.home.limits
	verb, flag := "set", ""
	switch t.rng.IntN(3) {
	case 0:
		limits.bytes, flag = true, fmt.Sprintf("--bytes %dMiB", 64+t.rng.IntN(64))
	case 1:
		limits.files, flag = true, fmt.Sprint("--files ", 5000+t.rng.IntN(5000))
	default:
		*limits, verb = userLimits{}, "rm"
	}
	if err := t.command("quota %s %s --user %d %s", verb, t.abs(homesDir), t.home.uid, flag); err != nil {
		return err
	}
	return exceedLimit(t.as(t.home.uid, t.mount))
}

// exceedLimit tries to make a file that is larger than the user's limit.
func exceedLimit(t *turn) error {
	if t.harm.Full {
		return errSkipped
	}
	refused, err := t.tryHugeFile()
	if err != nil || refused {
		return err
	}
	limits := &t.home.limits
	facts := onlyFilesLimited.when(limits.files && !limits.bytes)
	if err := t.report(finding{rule: limitHolds, facts: facts, text: "a file of 1 GiB was accepted"}); err != nil {
		return err
	}
	limits.bytes = true
	if err := t.as(0, t.mount).command("quota set %s --user %d --bytes 64MiB", t.abs(homesDir), t.uid); err != nil {
		return err
	}
	// Mounts learn of a new limit in the background.
	for end := time.Now().Add(site.Patience); time.Now().Before(end); time.Sleep(pace) {
		if refused, err := t.tryHugeFile(); err != nil || refused {
			return err
		}
	}
	return t.report(finding{rule: limitHolds, text: "a new limit on bytes has no effect"})
}

// tryHugeFile leaves the home as it was.
func (t *turn) tryHugeFile() (refused bool, err error) {
	file := t.inHome(t.unique("huge"))
	_, err = t.succeed(differ.Step{Op: "open", FD: fd, Path: file, Flags: unix.O_RDWR | unix.O_CREAT, Mode: 0o644})
	if err != nil {
		return false, err
	}
	grow := pick(t.rng, t.pwrite(beyondLimits, 1), differ.Step{Op: "ftruncate", FD: fd, Off: beyondLimits})
	r, err := t.do(grow)
	if err != nil {
		return false, err
	}
	if r.Errno != 0 && r.Errno != unix.EDQUOT {
		return false, t.report(finding{rule: sameResult, step: grow, text: "it failed with " + r.String()})
	}
	_, err = t.succeed(differ.Step{Op: "ftruncate", FD: fd}, onFile("close"), differ.Step{Op: "unlink", Path: file})
	return r.Errno == unix.EDQUOT, err
}
