package treecopy

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// limits are the quotas and flags that are set after the walk. A source can be over its quota, and can
// have hard links that cross a quota which was set after them.
type limits struct {
	quotas table[pendingQuota]
	flags  table[pendingFlags]

	lifting sync.Mutex
	lifted  atomic.Uint64 // counts quotas
}

type pendingQuota struct {
	Path  []byte
	Quota extras.Quota
}

type pendingFlags struct {
	Path    []byte
	Inode   inodeID
	Flags   uint32
	Cleared bool // by this run, so they return even if it is cancelled
}

func (q pendingQuota) size() int { return 2*len(q.Path) + 128*len(q.Quota.Owners) + 512 }
func (f pendingFlags) size() int { return 2 * len(f.Path) }

func keyOf(path string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(path))) }

// findQuota returns the quota that d.dst must have, and the one that it has. The root of the destination
// keeps its own limits, which may be those of a volume.
func (r *run) findQuota(d *dir) (want, have extras.Quota, err error) {
	if want, err = extras.ReadQuota(d.src, r.skips); err != nil || d.fresh || want.IsZero() && !r.Delete {
		return want, have, inSource(err)
	}
	if have, err = extras.ReadQuota(d.dst, r.skips); err != nil {
		return want, have, inDestination(err)
	}
	if d.parent == nil && r.Update != nil && r.Update.FollowRootQuota {
		if base, err := extras.ReadQuota(r.Update.Base, r.skips); err != nil || base.Equal(have) {
			return want, have, inSource(err)
		}
	}
	switch {
	case d.parent == nil:
		r.keptTopQuota.Store(!want.Or(have).Equal(have.Or(want)))
		want = have.Or(want)
	case !r.Delete:
		want = want.Or(have)
	case want.Bytes == 0 && r.keptRecords.mayBeVolume(d): // that limit is what makes it a volume
		want.Bytes = have.Bytes
	}
	return want, have, nil
}

func (c *copier) noteQuota(d *dir) error {
	want, have, err := c.findQuota(d)
	if err != nil || want.Equal(have) {
		return err
	}
	if !have.Or(want).Equal(want) {
		c.changedQuotas.Add(1)
	}
	path := d.path("")
	return c.limits.quotas.put(keyOf(path), pendingQuota{[]byte(path), want})
}

// despiteQuota repeats a change in d that a copied quota refuses, after lifting that until the end of the
// run. other is the path of a further directory that takes part.
func (c *copier) despiteQuota(d *dir, other string, change func() error) error {
	before := c.limits.lifted.Load()
	err := change()
	if !d.virtual || d.partial || !errors.Is(err, unix.EDQUOT) && !errors.Is(err, unix.EXDEV) {
		return err
	}
	for _, path := range [...]string{d.path(""), other} {
		names := nofollow.Names(path)
		for depth := range len(names) + 1 {
			// A caller who may not lift it can still copy what fits.
			if liftErr := c.lift(names[:depth]); liftErr != nil && !errors.Is(liftErr, unix.EPERM) {
				return errors.Join(err, liftErr)
			}
		}
	}
	if c.limits.lifted.Load() == before {
		return err
	}
	return change()
}

// lift leaves alone a quota that is the destination's own.
func (c *copier) lift(names []string) error {
	c.limits.lifting.Lock()
	defer c.limits.lifting.Unlock()
	src, err := c.roots.src.Descend(names)
	if err != nil {
		return inSource(err)
	}
	defer src.Close()
	dst, err := c.roots.dst.Descend(names)
	if err != nil {
		return inDestination(err)
	}
	defer dst.Close()
	have, err := extras.ReadQuota(dst, c.skips)
	if err != nil || have.Equal(have.Lifted()) {
		return inDestination(err)
	}
	path := strings.Join(names, "/")
	final, pending, err := c.limits.quotas.get(keyOf(path))
	if !pending {
		final = pendingQuota{[]byte(path), have}
	}
	theirs, srcErr := extras.ReadQuota(src, c.skips)
	if err = errors.Join(err, inSource(srcErr)); err != nil || !final.Quota.Equal(theirs) {
		return err
	}
	if err := c.limits.quotas.put(keyOf(path), final); err != nil {
		return err
	}
	if err := have.Lifted().Replace(dst, have); err != nil {
		return inDestination(err)
	}
	c.limits.lifted.Add(1)
	return nil
}

// flagsOf returns 0 for a file system that shows none.
func (r *run) flagsOf(n *node) (uint32, error) {
	if _, none := r.flagless.Load(n.Dev); none || n.Kind() != unix.S_IFREG && n.Kind() != unix.S_IFDIR || r.skips(wire.InodeFlagsXattr) {
		return 0, nil
	}
	if flags, shown := n.Flags(); shown {
		return flags, nil
	}
	flags, shown, err := extras.Flags(n)
	switch {
	case errors.Is(err, unix.EACCES): // whoever may not read it may not set flags either
		return 0, nil
	case !shown && (err == nil || errors.Is(err, unix.EINVAL)):
		r.flagless.Store(n.Dev, true)
		return 0, nil
	}
	return flags, err
}

// mayClear reports whether the flags of an entry give way to a source with the wanted ones.
func (c *copier) mayClear(want uint32) bool {
	return (c.Update == nil || !c.Update.KeepFlags) && (c.Delete || want != 0)
}

// noteUnprotected follows the clearing of an entry's flags for a source with the wanted ones.
func (c *copier) noteUnprotected(want uint32) {
	if want == 0 {
		c.unprotected.Add(1)
	}
}

// despiteFlags repeats a change of a file's names that its flags refuse. Its other names keep them.
func (c *copier) despiteFlags(n *node, want uint32, change func() error) error {
	err := change()
	if n == nil || !errors.Is(err, unix.EPERM) || !c.mayClear(want) {
		return err
	}
	flags, flagsErr := c.flagsOf(n)
	if flags == 0 || n.SetFlags(0) != nil {
		return errors.Join(err, flagsErr)
	}
	err = errors.Join(change(), n.Stat())
	if n.Nlink == 0 {
		c.noteUnprotected(want)
		return err
	}
	return errors.Join(err, n.SetFlags(flags))
}

// deferFlags clears the flags of an inode that is about to change, and notes those that it gets at the end.
func (c *copier) deferFlags(d *dir, name string, dst *node, want, have uint32) error {
	cleared := have != 0 && c.mayClear(want)
	if cleared {
		if err := dst.SetFlags(0); errors.Is(err, unix.EPERM) && want == have { // perhaps nothing changes
			return nil
		} else if err != nil {
			return inDestination(err)
		}
		c.noteUnprotected(want)
	}
	if want == 0 || want == have && !cleared {
		return nil
	}
	path := d.path(name)
	return c.limits.flags.put(keyOf(path), pendingFlags{[]byte(path), dst.ID(), want, cleared})
}

func (c *copier) setLimits() error {
	quotasErr := c.limits.quotas.each(func(q pendingQuota) {
		c.finish(string(q.Path), func(dst *node) error {
			have, err := extras.ReadQuota(dst, c.skips)
			if err != nil {
				return err
			}
			return q.Quota.Replace(dst, have)
		})
	})
	flagsErr := c.limits.flags.each(func(f pendingFlags) {
		if !f.Cleared && c.ctx.Err() != nil {
			return
		}
		c.finish(string(f.Path), func(dst *node) error {
			if dst.ID() != f.Inode {
				return errReplaced
			}
			return dst.SetFlags(f.Flags)
		})
	})
	return errors.Join(quotasErr, flagsErr, c.limits.quotas.close(), c.limits.flags.close())
}

// finish makes a change at a path of the destination.
func (c *copier) finish(path string, change func(*node) error) {
	dst, err := c.roots.dst.OpenBelow(nofollow.Names(path))
	if err == nil {
		defer dst.Close()
		err = change(dst)
	}
	if err == nil && c.syncer.needsFsync(dst) {
		err = dst.Fsync()
	}
	if err != nil {
		c.report(path, false, inDestination(err))
	}
}
