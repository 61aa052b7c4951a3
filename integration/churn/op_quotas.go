package churn

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/filetree"
)

const (
	// projectBytes is a directory's quota, which ordinary writes reach.
	projectBytes = 3 * objectBytes
	// beyondLimits is a size that no user's limit allows. Those limits are far above ordinary use.
	beyondLimits = 1 << 30
)

// charge is what a user's restores have saved within a project. Those snapshots are deleted at once, but
// count against its quota until their space has returned.
type charge struct {
	bytes int64
	until time.Time
}

func (c *charge) add(bytes int64) { *c = charge{c.current() + bytes, time.Now().Add(time.Minute)} }

func (c *charge) current() int64 {
	if time.Now().After(c.until) {
		return 0
	}
	return c.bytes
}

// makeProject gives the home's owner a directory with a quota, or gives that a soft limit. Its usage will
// cross that limit in both directions, and no call may fail for it within the grace period.
func makeProject(t *turn) error {
	projects := t.home.tree.Paths(func(e filetree.Entry) bool { return e.Quota != "" })
	if len(projects) > 0 {
		if t.harm.Full {
			return errSkipped
		}
		return t.command("quota set %s --soft-bytes %d", t.inHome(pick(t.rng, projects...)), 1+t.rng.IntN(objectBytes))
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
	verb, flag := "set", ""
	switch t.rng.IntN(3) {
	case 0:
		flag = fmt.Sprintf("--bytes %dMiB", 64+t.rng.IntN(64))
	case 1:
		flag = fmt.Sprint("--files ", 5000+t.rng.IntN(5000))
	default:
		verb = "rm"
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
	return t.report(finding{rule: limitHolds, text: "a file of 1 GiB was accepted"})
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
