// Package scratch has the chores that go through all files of a tree. A Purge deletes those that nobody has
// used for some time, and a Migration moves their data to another pool.
//
// A few goroutines list directories (walk.go), and many work on the files (sweep.go), so that their
// requests share round trips. The rank decides about every file: see wire.Unused and package poolmove.
package scratch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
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

	sweep
	shared map[wire.Ino]string // all adopted volumes and buckets, by their directories; only for EmptyDirs
	links  linkTimes
	totals Totals // guarded by mu
}

// Totals may be called during Run.
func (p *Purge) Totals() Totals {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.totals
	t.Dirs, t.Files, t.Excluded = p.dirs.Load(), p.files.Load(), p.excluded.Load()
	t.Errors = p.failures.Load()
	return t
}

// Run purges a tree. When ctx ends it awaits the unlinks in flight, so that each is reported.
func (p *Purge) Run(ctx context.Context, s *vfs.Session, tree Tree) error {
	if p.Apply && s.ReadOnly {
		return errors.New("the key is read-only")
	}
	var guard *unconfirmedGuard
	if p.Apply {
		guard = &unconfirmedGuard{maps: s.Maps}
	}
	return p.run(ctx, s, tree, plan{chore: p, exclude: p.Exclude, jobs: p.Jobs, skipVolumes: !p.IncludeVolumes,
		skipRecords: true, guard: guard, onError: p.OnError})
}

func (p *Purge) prepare(ctx context.Context, c *vfs.Call) error {
	if !p.EmptyDirs {
		return nil
	}
	if err := p.findShared(ctx, c); err != nil {
		return fmt.Errorf("look for volumes and buckets: %w", err)
	}
	return nil
}

// describe returns the line for a file.
func (s *sweep) describe(file *candidate, outcome Outcome) File {
	a := &file.attr
	last := wire.MaxTime(a.Atime, a.Mtime)
	if a.Ctime != file.Unused.OwnCtime {
		last = wire.MaxTime(last, a.Ctime)
	}
	// JSON cannot hold every time that utimensat can set.
	lastUse := time.Unix(max(last.Sec, 0), 0).UTC()
	return File{outcome, s.pathOf(file.dir, file.Name), uint64(file.Unused.Ino), a.UID, a.Size, lastUse}
}

func (p *Purge) report(file *candidate, outcome Outcome) {
	a := &file.attr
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
	if err := p.OnFile(p.describe(file, outcome)); err != nil {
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
