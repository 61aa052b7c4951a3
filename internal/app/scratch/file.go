package scratch

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

const (
	firstPause = 10 * time.Millisecond
	maxPause   = time.Second
	// busyPatience is how long other clients get to release a file that they only cache.
	busyPatience = 2 * time.Second
	// migrationPatience is far above the rank's wait with the default session_validity.
	migrationPatience = 10 * time.Minute
)

var (
	errOldRank   = errors.New("a metadata server is too old to purge safely: upgrade it")
	errMigrating = errors.New("it keeps moving between ranks")
	// errKept is for a file that is recent, gone or of another type, and so is not reported.
	errKept = errors.New("kept")
)

// candidate is a name on its way through the purge. Once Unused.Ino is set, it holds a reference.
type candidate struct {
	client.Removal
	dir  *directory
	attr wire.Attr
}

// process makes the first attempt. Further ones wait elsewhere, so that they hold no worker up.
func (p *Purge) process(ctx context.Context, file *candidate) {
	err := p.attempt(ctx, file)
	if patience(err) == 0 {
		p.finish(ctx, file, err)
		return
	}
	p.waiting.Go(func() error {
		p.finish(ctx, file, p.retry(ctx, file, err))
		return nil
	})
}

func patience(err error) time.Duration {
	switch {
	case errors.Is(err, syscall.EBUSY):
		return busyPatience
	case errors.Is(err, syscall.EINPROGRESS):
		return migrationPatience
	}
	return 0
}

func (p *Purge) retry(ctx context.Context, file *candidate, err error) error {
	for waited, pause := time.Duration(0), firstPause; waited < patience(err); {
		select {
		case <-ctx.Done():
			return errKept
		case <-time.After(pause):
		}
		last := err
		if err = p.attempt(ctx, file); errors.Is(err, last) {
			waited, pause = waited+pause, min(3*pause, maxPause)
		} else {
			waited, pause = 0, firstPause
		}
	}
	return err
}

func (p *Purge) attempt(ctx context.Context, file *candidate) error {
	p.inFlight <- struct{}{}
	defer func() { <-p.inFlight }()
	if ctx.Err() != nil {
		return errKept
	}
	return p.session.Do("purge", func(c *vfs.Call) error {
		if file.Unused.Ino == 0 {
			if err := p.lookup(c, file); err != nil {
				return err
			}
		}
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
	})
}

func (p *Purge) lookup(c *vfs.Call, file *candidate) error {
	e, err := c.Client.Lookup(c.K, file.Dir, file.Name)
	if err != nil {
		return err
	}
	p.files.Add(1)
	file.Unused = wire.Unused{Ino: e.Ino, Since: wire.TimeOf(p.Since), DryRun: !p.Apply}
	if typ := e.Attr.Mode & syscall.S_IFMT; typ != syscall.S_IFREG && typ != syscall.S_IFLNK {
		return errKept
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

func (p *Purge) finish(ctx context.Context, file *candidate, err error) {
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
	if file.Unused.Ino != 0 {
		p.session.Client.Forget(file.Unused.Ino, 1)
	}
	p.release(ctx, file.dir)
}
