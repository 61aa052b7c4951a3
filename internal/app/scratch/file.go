package scratch

import (
	"context"
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

var errOldRank = errors.New("a metadata server is too old to purge safely: upgrade it")

// takes leaves FIFOs, sockets and devices alone: the kernel opens them without telling its mount.
func (p *Purge) takes(kind uint32) bool { return kind == syscall.S_IFREG || kind == syscall.S_IFLNK }

func (p *Purge) attempt(_ context.Context, c *vfs.Call, file *candidate) error {
	file.Unused.Since = wire.TimeOf(p.Since)
	file.Unused.DryRun = !p.Apply
	links := p.links.lock(file.Unused.Ino)
	defer links.Unlock()
	file.Unused.OwnCtime = links.ctimes[file.Unused.Ino]
	if err := p.check(c, file); err != nil {
		return err
	}
	if err := c.Client.UnlinkUnused(c.K, &file.Removal); err != nil {
		return err
	}
	if err := links.note(c, file); err != nil {
		p.fail(p.pathOf(file.dir, file.Name), err)
	}
	return nil
}

// check judges by the cached times, so that no writer is asked for its own. They may be too old, which
// the rank notices.
func (p *Purge) check(c *vfs.Call, file *candidate) error {
	ino := file.Unused.Ino
	switch cached, err := c.Client.CachedAttr(ino); {
	case err != nil:
		return err
	case file.Unused.Holds(&cached.Attr):
		file.attr = cached.Attr
	case file.attr.Mode == 0:
		return errKept
	default:
		return syscall.ECANCELED
	}
	if err := c.MayRemove(file.Dir, ino); errors.Is(err, syscall.EPERM) {
		return syscall.EACCES // EPERM stands for flags
	} else if err != nil {
		return err
	}
	for _, ino := range [...]wire.Ino{file.Dir, ino} {
		if flags, err := c.Client.FlagsOf(c.K, ino); err != nil {
			return err
		} else if flags != 0 {
			return syscall.EPERM
		}
	}
	switch stayed, err := inPlace(c, file.dir); {
	case err != nil:
		return err
	case !stayed:
		return syscall.ECANCELED
	case p.session.ReadOnly: // it cannot ask who has the file open
		return syscall.EEXIST
	}
	return nil
}

func (p *Purge) conclude(file *candidate, err error) {
	switch {
	case err == nil:
		file.dir.State.entryGone()
		p.report(file, Deleted)
	case errors.Is(err, errKept), inowalk.Gone(err):
	case errors.Is(err, syscall.EEXIST):
		file.dir.State.entryGone()
		p.report(file, Unused)
	case errors.Is(err, syscall.EBUSY):
		p.report(file, Open)
	case errors.Is(err, syscall.ECANCELED), errors.Is(err, syscall.EISDIR):
		p.report(file, Used)
	case errors.Is(err, syscall.EPERM):
		p.report(file, Protected)
	case errors.Is(err, syscall.ENOSYS):
		p.stop(errOldRank)
	case errors.Is(err, syscall.EINPROGRESS):
		p.fail(p.pathOf(file.dir, file.Name), errMigrating)
	default:
		p.fail(p.pathOf(file.dir, file.Name), err)
	}
}
