// Package scratch deletes the files of a tree that nobody has used for some time.
//
// A few goroutines list directories (walk.go), and many judge and unlink the files (file.go), so that
// their requests share round trips. The rank has the last word on every file: see wire.Unused.
package scratch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxListers = 8
	maxWaiting = 16384 // files that will be tried again
)

// Outcome is what happened to a file that seemed unused.
type Outcome string

// Outcomes.
const (
	Unused    Outcome = "unused" // it would be deleted with Apply
	Deleted   Outcome = "deleted"
	Open      Outcome = "open"      // or a client that caches it has not said otherwise
	Used      Outcome = "used"      // or moved, during the purge
	Protected Outcome = "protected" // by the flags of chattr
)

// File reports an outcome.
type File struct {
	Outcome Outcome   `json:"outcome"`
	Path    string    `json:"path"`
	Inode   uint64    `json:"inode"`
	UID     uint32    `json:"uid"`
	Size    uint64    `json:"size"`
	LastUse time.Time `json:"last_use"`
}

// Totals count names. Bytes is the sum of the sizes of Unused and Deleted.
type Totals struct {
	Dirs    uint64 `json:"directories"`
	Files   uint64 `json:"files"`
	Unused  uint64 `json:"unused"`
	Deleted uint64 `json:"deleted"`
	Bytes   uint64 `json:"bytes"`
	Skipped uint64 `json:"skipped"` // Open, Used or Protected
	Errors  uint64 `json:"errors"`

	Excluded uint64 `json:"excluded,omitempty"` // a directory counts as one
	// EmptyDirs were deleted, or would be. No other number includes them, except Dirs.
	EmptyDirs uint64 `json:"empty_directories,omitempty"`
}

// Purge is one run. The callbacks are not called concurrently.
type Purge struct {
	Since   time.Time // a file is unused if none of its times is later
	Apply   bool
	Exclude Exemptions
	Jobs    int              // requests in flight
	OnFile  func(File) error // an error stops the purge
	OnError func(error)      // the purge goes on

	IncludeVolumes bool // purge read-only volumes too
	EmptyDirs      bool // also delete the directories that are old and empty; see emptydirs.go

	session     *vfs.Session
	stop        context.CancelCauseFunc
	queue       chan *candidate
	inFlight    chan struct{}
	top         string              // the path
	volumes     map[wire.Ino]string // the read-only ones, by their directories
	shared      map[wire.Ino]string // all adopted volumes and buckets, likewise; only for EmptyDirs
	waiting     errgroup.Group
	links       linkTimes
	dirs, files atomic.Uint64
	excluded    atomic.Uint64

	mu       sync.Mutex
	totals   Totals
	warnings []string // about one for each pattern and volume
}

// Totals may be called during Run.
func (p *Purge) Totals() Totals {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.totals
	t.Dirs, t.Files, t.Excluded = p.dirs.Load(), p.files.Load(), p.excluded.Load()
	return t
}

// Run purges a tree. When ctx ends it awaits the unlinks in flight, so that each is reported.
func (p *Purge) Run(ctx context.Context, s *vfs.Session, tree Tree) error {
	if p.Apply && s.ReadOnly {
		return errors.New("the key is read-only")
	}
	ctx, p.stop = context.WithCancelCause(ctx)
	defer p.stop(nil)
	p.session, p.queue, p.inFlight = s, make(chan *candidate, p.Jobs), make(chan struct{}, p.Jobs)
	p.top = tree.Path
	for _, file := range p.Exclude.emptyFiles {
		p.warn(fmt.Sprintf("the list %s is empty, and exempts nothing", file))
	}
	p.waiting.SetLimit(maxWaiting)
	return s.Do("purge", func(c *vfs.Call) error {
		ino, err := tree.find(c)
		if err != nil {
			return fmt.Errorf("%s: %w", tree.Path, err)
		}
		if p.Exclude.whole != "" {
			p.excluded.Add(1)
			p.warn(fmt.Sprintf("kept all of %q: the pattern %q covers it", p.top, p.Exclude.whole))
			return nil
		}
		if inVolume, err := p.findVolumes(ctx, c, ino); err != nil {
			return fmt.Errorf("look for read-only volumes: %w", err)
		} else if inVolume {
			return nil
		}
		if p.EmptyDirs {
			if err := p.findShared(ctx, c); err != nil {
				return fmt.Errorf("look for volumes and buckets: %w", err)
			}
		}
		var workers sync.WaitGroup
		for range p.Jobs {
			workers.Go(func() {
				for file := range p.queue {
					p.process(ctx, file)
				}
			})
		}
		p.list(ctx, c, ino)
		close(p.queue)
		workers.Wait()
		if err := p.waiting.Wait(); err != nil {
			return err
		}
		if ctx.Err() == nil {
			p.warn(p.Exclude.rules.Warnings()...)
		}
		return context.Cause(ctx)
	})
}

func (p *Purge) report(file *candidate, outcome Outcome) {
	a, path := &file.attr, p.pathOf(file.dir, file.Name)
	last := wire.MaxTime(a.Atime, a.Mtime)
	if a.Ctime != file.Unused.OwnCtime {
		last = wire.MaxTime(last, a.Ctime)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch t := &p.totals; outcome {
	case Unused:
		t.Unused, t.Bytes = t.Unused+1, t.Bytes+a.Size
	case Deleted:
		t.Deleted, t.Bytes = t.Deleted+1, t.Bytes+a.Size
	default:
		t.Skipped++
	}
	// JSON cannot hold every time that utimensat can set.
	lastUse := time.Unix(max(last.Sec, 0), 0).UTC()
	if err := p.OnFile(File{outcome, path, uint64(file.Unused.Ino), a.UID, a.Size, lastUse}); err != nil {
		p.stop(err)
	}
}

// reportDir reports a directory as a File whose path ends in a slash.
func (p *Purge) reportDir(d *directory, uid uint32) {
	outcome := Unused
	if p.Apply {
		outcome = Deleted
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.totals.EmptyDirs++
	lastUse := time.Unix(max(d.State.lastChange.Unix(), 0), 0).UTC()
	if err := p.OnFile(File{outcome, p.pathOf(d, ""), uint64(d.Ino), uid, 0, lastUse}); err != nil {
		p.stop(err)
	}
}

func (p *Purge) warn(warnings ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.warnings = append(p.warnings, warnings...)
}

func (p *Purge) fail(path string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.totals.Errors++
	p.OnError(fmt.Errorf("%s: %w", path, err))
}
