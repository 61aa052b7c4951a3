package scratch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/app/purgelog"
	"github.com/capstan-fs/capstan/internal/app/vfs"
)

// spacePatience is how long the records of a finished run wait for the space that the run has freed.
const spacePatience = time.Minute

// AwaitRoom repeats a write for a while if the file system is full.
func AwaitRoom(ctx context.Context, write func() error) error {
	err := write()
	for waited := time.Duration(0); errors.Is(err, syscall.ENOSPC) && waited < spacePatience && ctx.Err() == nil; waited += time.Second {
		time.Sleep(time.Second)
		err = write()
	}
	return err
}

// saveDeleted stores the lines so far. It ignores a failure, since the lines stay for the next attempt.
func (pr *Printer) saveDeleted() {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	if pr.deleted != nil {
		_ = pr.deleted.Save()
	}
}

// leaveEvidence completes the list of a recorded purge, and tells users what the next run will delete.
func (pr *Printer) leaveEvidence(ctx context.Context, s *vfs.Session, p *Purge, age time.Duration) error {
	if pr.deleted == nil {
		return nil
	}
	err := AwaitRoom(ctx, func() error {
		pr.mu.Lock()
		defer pr.mu.Unlock()
		return pr.deleted.Save()
	})
	pr.mu.Lock()
	err = pr.deleted.Close(err)
	pr.mu.Unlock()
	if p.topIno == 0 || ctx.Err() != nil {
		return err
	}
	next := cmp.Or(pr.Announced, &p.Exclude)
	notice := purgelog.Notice{Dir: p.topIno, Path: p.Exclude.top, UnusedSeconds: age.Seconds(), Exclude: next.patterns,
		FromRoot: p.Exclude.paths.fromRoot}
	if err := purgelog.Publish(ctx, s, pr.Record, notice); err != nil {
		p.warn(fmt.Sprintf("`capstan find --expiring` will not know of this purge: %v", err))
	}
	return err
}
