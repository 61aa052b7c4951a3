package treecopy

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"sync"
	"sync/atomic"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
)

// MaxJobs limits Copy.Jobs. Each job has up to 2 MiB of buffers.
const MaxJobs = 256

// Copy makes Destination hold what Source holds. It replaces entries that differ, and deletes no others.
type Copy struct {
	Source, Destination string
	Jobs                int      // entries that are handled at a time
	Verify              bool     // read both trees again at the end, and compare them
	SkipXattrs          []string // patterns of path.Match; they also apply to ACLs, quotas and layouts
	// Changes, unless nil, lead from what Destination holds to Source. Only they are made, removals included.
	Changes []snapdiff.Change
	// OnFailure receives each entry that could not be copied or verified, one call at a time. The
	// path is relative to the roots.
	OnFailure func(path string, err error)

	dirs, files, links, unchanged, bytes, ownersNotKept, verified, failures atomic.Uint64

	reporting sync.Mutex
}

// Totals counts the work of a copy.
type Totals struct {
	Dirs          uint64 `json:"directories"`
	Files         uint64 `json:"files"`           // copied, of any type but directory
	Links         uint64 `json:"links"`           // further names that were given to them
	Unchanged     uint64 `json:"unchanged"`       // names whose content was there already
	Bytes         uint64 `json:"bytes"`           // written; holes do not count
	OwnersNotKept uint64 `json:"owners_not_kept"` // because the caller is not root
	Verified      uint64 `json:"verified"`
	Failures      uint64 `json:"failures"`
}

// Totals may be called during Run.
func (c *Copy) Totals() Totals {
	return Totals{c.dirs.Load(), c.files.Load(), c.links.Load(), c.unchanged.Load(), c.bytes.Load(),
		c.ownersNotKept.Load(), c.verified.Load(), c.failures.Load()}
}

// Run returns nil only if everything was copied and is durable.
func (c *Copy) Run(ctx context.Context) (err error) {
	if c.Jobs < 1 || c.Jobs > MaxJobs {
		return fmt.Errorf("the number of jobs is %d, and must be from 1 to %d", c.Jobs, MaxJobs)
	}
	for _, pattern := range c.SkipXattrs {
		if _, err := path.Match(pattern, ""); err != nil {
			return fmt.Errorf("xattr pattern %q: %w", pattern, err)
		}
	}
	roots, err := openRoots(c.Source, c.Destination)
	if err != nil {
		return err
	}
	defer roots.close()
	r := &run{Copy: c, ctx: ctx, roots: roots, uid: uint32(os.Geteuid())}
	if r.syncer, err = newSyncer(ctx, roots.dst); err != nil {
		return err
	}
	if err := (&copier{run: r}).copyTree(); err != nil {
		return err
	}
	if err := r.syncer.syncAll(ctx); err != nil {
		return fmt.Errorf("make %s durable: %w", c.Destination, err)
	}
	if c.Verify {
		if err := (&verifier{run: r}).verifyTree(); err != nil {
			return err
		}
	}
	if n := c.failures.Load(); n > 0 {
		return fmt.Errorf("the copy is incomplete, with %d failures", n)
	}
	return nil
}

// run is what the walks of one Run share.
type run struct {
	*Copy
	ctx    context.Context
	roots  *roots
	syncer *syncer
	uid    uint32
}

// check reports the failure of an entry of d, or of d itself if name is empty.
func (r *run) check(d *dir, name string, err error) {
	if err != nil {
		r.report(d.path(name), err)
	}
}

func (r *run) report(path string, err error) {
	if r.ctx.Err() != nil && errors.Is(err, r.ctx.Err()) {
		return // Run returns it
	}
	r.failures.Add(1)
	if r.OnFailure != nil {
		r.reporting.Lock()
		defer r.reporting.Unlock()
		r.OnFailure(path, err)
	}
}

func (r *run) skips(xattr string) bool {
	for _, pattern := range r.SkipXattrs {
		if match, _ := path.Match(pattern, xattr); match { // Run has checked the patterns
			return true
		}
	}
	return false
}

// copier is the first walk.
type copier struct {
	*run
	hardLinks hardLinks
	quotas    table[pendingQuota]
}

func (c *copier) copyTree() error {
	root := &dir{src: c.roots.src, dst: c.roots.dst, fresh: c.roots.created}
	if err := c.prepare(root); err != nil {
		return fmt.Errorf("%s: %w", c.Destination, err)
	}
	var err error
	if c.Changes == nil {
		walk(c.run, c, root)
	} else {
		err = c.update(root)
	}
	// Also after a cancellation, since the walk may have lifted some.
	err = errors.Join(err, c.quotas.each(func(q pendingQuota) { c.setQuota(root, q) }))
	return errors.Join(c.ctx.Err(), err, c.quotas.close(), c.hardLinks.firsts.close())
}
