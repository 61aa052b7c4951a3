package snapclone

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/base/layoutxattr"
	"github.com/capstan-fs/capstan/wire"
)

// inode implements extras.Inode.
type inode struct {
	*cloner
	ino wire.Ino
}

func (in inode) GetXattr(name string) (string, bool, error) {
	value, err := in.Getxattr(in.admin(), in.ino, name)
	switch {
	case errors.Is(err, syscall.ENODATA):
		return "", false, nil
	case err != nil:
		return "", false, fmt.Errorf("get %s: %w", name, err)
	}
	return string(value), true, nil
}

func (in inode) SetXattr(name, value string) error {
	if err := in.Setxattr(in.admin(), in.ino, name, []byte(value), 0); err != nil {
		return fmt.Errorf("set %s: %w", name, err)
	}
	return nil
}

// pendingQuota is set at the end, so that it refuses neither entries nor hard links. It holds a reference.
type pendingQuota struct {
	dir   wire.Ino
	quota extras.Quota
}

// leaveOut counts an error that need not end the clone, and returns any other.
func (x *cloner) leaveOut(err error) error {
	if !errors.Is(err, syscall.EPERM) && !errors.Is(err, syscall.EACCES) {
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.totals.LeftOut++
	x.totals.WhyLeftOut = err.Error()
	return nil
}

// inPool reports whether the clone may have a layout.
func (x *cloner) inPool(layout string) bool {
	return x.pool == "" || slices.Contains(strings.Fields(layout), "pool="+x.pool)
}

// copyDirSettings returns the layout of new files in the source.
func (x *cloner) copyDirSettings(from, to wire.Ino, isRoot bool) (string, error) {
	source, made := inode{x, from}, inode{x, to}
	layout, origin, err := extras.EffectiveLayout(source)
	if err == nil && origin == "" {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.totals.SettingsHidden = true
		return "", nil
	}
	sets := origin == layoutxattr.Set
	if err == nil && isRoot && origin != layoutxattr.Default {
		_, origin, err = extras.EffectiveLayout(made)
		sets = origin != layoutxattr.Set
	}
	if err == nil && sets && x.inPool(layout) {
		err = x.leaveOut(made.SetXattr(wire.DirLayoutXattr, layout))
	}
	if err != nil {
		return "", err
	}
	quota, err := extras.ReadQuota(source, extras.SkipNothing)
	if err = x.leaveOut(err); err != nil || quota.IsZero() {
		return layout, err
	}
	if _, err := x.Lookup(x.admin(), to, "."); err != nil {
		return "", err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.quotas = append(x.quotas, pendingQuota{to, quota})
	return layout, nil
}

func (x *cloner) copyFileLayout(from, to wire.Ino, inherited string) error {
	layout, found, err := inode{x, from}.GetXattr(wire.FileLayoutXattr)
	if !found || layout == inherited || !x.inPool(layout) {
		return err
	}
	return x.leaveOut(inode{x, to}.SetXattr(wire.FileLayoutXattr, layout))
}

func (x *cloner) setQuotas() (err error) {
	for _, pending := range x.quotas {
		if err == nil && x.ctx.Err() == nil {
			dir := inode{x, pending.dir}
			var have extras.Quota
			if have, err = extras.ReadQuota(dir, extras.SkipNothing); err == nil {
				err = have.Or(pending.quota).Replace(dir, have)
			}
			err = x.leaveOut(err)
		}
		x.Forget(pending.dir, 1)
	}
	return err
}

func (x *cloner) setFlags(ino wire.Ino, flags wire.InodeFlags) error {
	if flags == 0 || x.ctx.Err() != nil {
		return nil
	}
	f, err := x.Open(x.admin(), ino, syscall.O_RDONLY, false)
	if err != nil {
		return err
	}
	defer x.Release(f)
	if err := x.SetInodeFlags(x.admin(), f, flags); err != nil {
		return x.leaveOut(fmt.Errorf("set the flags of chattr: %w", err))
	}
	return nil
}
