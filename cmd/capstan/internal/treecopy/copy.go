package treecopy

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/exclude"
	"github.com/capstan-fs/capstan/internal/base/fnmatch"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// MaxJobs limits Copy.Jobs. Each job has up to 2 MiB of buffers.
const MaxJobs = 256

// maxPasses is how often a run that deletes tries an entry.
const maxPasses = 3

// ErrIncomplete ends a run in which only some entries have failed. The rest is durable.
var ErrIncomplete = errors.New("the copy is incomplete")

// Copy makes Destination hold what Source holds. It replaces entries that differ.
type Copy struct {
	Source, Destination string
	// SourceDir and DestinationDir, unless nil, are those two already opened.
	SourceDir, DestinationDir *nofollow.Node

	Jobs       int      // entries that are handled at a time
	Verify     bool     // read both trees again at the end, and compare them
	SkipXattrs []string // patterns of find(1); they also apply to ACLs, quotas, layouts and flags
	Exclude    []string // patterns of entries that are neither copied nor deleted
	Delete     bool     // remove the entries, quotas, layouts and flags that the source lacks
	Update     *Update  // needs Delete
	Pick       *Pick    // excludes Delete, Verify and DryRun
	Records    RecordsPolicy
	// Caution, unless nil, is called before a copy that may be a slip. An error stops the copy.
	Caution func(harm string) error
	// DryRun, unless nil, receives what would change, and nothing does. It is called like OnFailure.
	DryRun func(snapdiff.Change)
	// OnFailure receives each entry that could not be copied or verified, one call at a time. The
	// path is relative to the roots.
	OnFailure func(path string, err error)
	// OnGatewayLeftOut, unless nil, receives each .s3 of the source that Records keeps from coming back. It is
	// called like OnFailure.
	OnGatewayLeftOut func(path string)

	// Failed has those paths after the run.
	Failed PathSet
	// LinkedOutside counts the files that have further names in the source than were copied.
	LinkedOutside uint64
	// Warnings are about pools, records and the patterns of Exclude, after a run that has seen the whole tree.
	Warnings []string

	dirs, files, links, unchanged, removed, bytes   atomic.Uint64
	ownersNotKept, linksNotKept, verified, failures atomic.Uint64

	needed map[string]bool // see exclude.Paths

	inOtherPools   atomic.Uint64
	unprotected    atomic.Uint64 // entries that have lost their flags for good
	changedQuotas  atomic.Uint64 // directories of which a limit was removed or changed
	removedLayouts atomic.Uint64
	keptTopQuota   atomic.Bool // the destination keeps limits in place of the source's
	settingsHidden atomic.Bool
	reporting      sync.Mutex
}

// Pick limits a copy to some entries of the source. The destination's root keeps its attributes.
type Pick struct {
	Names []string
	// Skips is asked about each of them and each entry below, from all jobs at once.
	Skips func(path string, src *nofollow.Node) (bool, error)
}

// Totals counts the work of a copy.
type Totals struct {
	Dirs          uint64 `json:"directories"`
	Files         uint64 `json:"files"`     // copied, of any type but directory
	Links         uint64 `json:"links"`     // further names that were given to them
	Unchanged     uint64 `json:"unchanged"` // names whose content was there already
	Removed       uint64 `json:"removed"`
	Bytes         uint64 `json:"bytes"`           // written; holes do not count
	OwnersNotKept uint64 `json:"owners_not_kept"` // because the caller is not root
	LinksNotKept  uint64 `json:"-"`               // by an update, because a quota lies between the names
	Verified      uint64 `json:"verified"`
	Failures      uint64 `json:"failures"`

	SettingsHidden bool `json:"settings_hidden,omitempty"` // see extras.ErrNotShown
}

// ChangedQuotas counts the directories of which a limit was removed or changed.
func (c *Copy) ChangedQuotas() uint64 { return c.changedQuotas.Load() }

// RemovedLayouts counts the directories that have lost a layout of their own.
func (c *Copy) RemovedLayouts() uint64 { return c.removedLayouts.Load() }

// Totals may be called during Run.
func (c *Copy) Totals() Totals {
	return Totals{c.dirs.Load(), c.files.Load(), c.links.Load(), c.unchanged.Load(), c.removed.Load(), c.bytes.Load(),
		c.ownersNotKept.Load(), c.linksNotKept.Load(), c.verified.Load(), c.failures.Load(), c.settingsHidden.Load()}
}

// Run returns nil only if everything was copied and is durable.
func (c *Copy) Run(ctx context.Context) (err error) {
	r, err := c.begin(ctx)
	if err != nil {
		return err
	}
	defer r.roots.close()
	if err := r.findKeptRecords(); err != nil {
		return err
	}
	if err := r.settleDoubts(); err != nil {
		return err
	}
	misspelt, err := r.allowForMisspelling()
	if err != nil {
		return err
	}
	if err := r.checkLikeness(); err != nil {
		return err
	}
	if c.DryRun != nil {
		err = (&planner{verifier: verifier{run: r}}).planTree()
	} else {
		err = r.copyAndVerify()
	}
	if err == nil {
		c.Warnings = append(c.Warnings, r.exclusions.Warnings()...)
	}
	if r.hasSpared.Load() {
		c.Warnings = append(c.Warnings, misspelt...)
	}
	if n := c.inOtherPools.Load(); n > 0 {
		c.Warnings = append(c.Warnings, fmt.Sprintf("%d files keep the pool of their source, which is not that of their destination; "+
			"`capstan migrate` moves them", n))
	}
	if n := c.unprotected.Load(); n > 0 {
		c.Warnings = append(c.Warnings, fmt.Sprintf("%d entries were immutable or append-only, and are now deleted or lack that flag, "+
			"as in the source; --skip-xattr %s leaves such entries alone", n, wire.InodeFlagsXattr))
	}
	if n := c.changedQuotas.Load(); n > 0 {
		c.Warnings = append(c.Warnings, fmt.Sprintf("%d directories had limits of their own, and now have the quotas of the source, which may stop writers; "+
			"--skip-xattr 'ceph.quota.*' keeps quotas", n))
	}
	if n := c.removedLayouts.Load(); n > 0 {
		c.Warnings = append(c.Warnings, fmt.Sprintf("%d directories have lost their own layouts, which the source lacks, so new files "+
			"there may go to another pool; --skip-xattr 'ceph.*.layout' keeps layouts", n))
	}
	if c.keptTopQuota.Load() && c.SourceDir == nil {
		c.Warnings = append(c.Warnings, "the destination keeps its own limits, so some limits of the source directory are not copied; "+
			"`capstan quota export` and `import` copy those of users and groups")
	}
	if n := c.failures.Load(); n > 0 && err == nil {
		return fmt.Errorf("%w, with %d failures", ErrIncomplete, n)
	}
	return err
}

// CheckOptions lets a command refuse what Run would, before it prepares the copy with changes of its own.
func CheckOptions(jobs int, skipXattrs []string) error {
	if jobs < 1 || jobs > MaxJobs {
		return fmt.Errorf("the number of jobs is %d, and must be from 1 to %d", jobs, MaxJobs)
	}
	for _, pattern := range skipXattrs {
		if err := checkXattrPattern(pattern); err != nil {
			return fmt.Errorf("xattr pattern %q: %w", pattern, err)
		}
	}
	return nil
}

func (c *Copy) begin(ctx context.Context) (_ *run, err error) {
	if err := CheckOptions(c.Jobs, c.SkipXattrs); err != nil {
		return nil, err
	}
	r, err := c.newRun(ctx)
	if err != nil {
		return nil, err
	}
	if r.exclusions, err = exclude.Parse(c.Exclude); err != nil {
		return nil, err
	}
	if err := c.checkBases(r.exclusions); err != nil {
		return nil, err
	}
	if err := c.checkPaths(r.exclusions); err != nil {
		return nil, err
	}
	r.roots, err = openRoots(c)
	return r, err
}

func (c *Copy) newRun(ctx context.Context) (*run, error) {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return nil, err
	}
	return &run{Copy: c, ctx: ctx, uid: uint32(os.Geteuid()), descriptors: int(min(files.Cur, math.MaxInt32))}, nil
}

// run is what the walks of one Run share.
type run struct {
	*Copy
	ctx         context.Context
	roots       *roots
	syncer      *syncer
	uid         uint32
	descriptors int // that the process may have
	exclusions  exclude.List
	spared      exclude.List // from deletion only
	hasSpared   atomic.Bool
	isSettled   func() bool // if set, the walk only tries the exclusions, and may end early
	keptRecords Records
	flagless    sync.Map // the devices that have no flags
	retry       *PathSet // takes the failures, unless this pass is the last
}

func (r *run) copyAndVerify() (err error) {
	if r.syncer, err = newSyncer(r.ctx, r.roots.dst); err != nil {
		return err
	}
	if err := (&copier{run: r}).copyTree(); err != nil {
		return err
	}
	if err := r.syncer.syncAll(r.ctx); err != nil {
		return fmt.Errorf("%s is copied, but is not durable yet: %w", r.Destination, err)
	}
	if r.Verify {
		return (&verifier{run: r}).verifyTree()
	}
	return nil
}

// check reports the failure of an entry of d with all below it, or of d's attributes if name is empty.
func (r *run) check(d *dir, name string, err error) {
	if err != nil {
		d.stays.Store(true)
		r.report(d.path(name), name != "", err)
	}
}

func (r *run) report(path string, below bool, err error) {
	switch {
	case r.ctx.Err() != nil && errors.Is(err, r.ctx.Err()): // Run returns it
		return
	case r.retry != nil:
		r.retry.Add(path, below)
		return
	case r.roots != nil && r.roots.file != "":
		path = ""
	}
	r.Failed.Add(path, below)
	r.failures.Add(1)
	if r.OnFailure != nil {
		r.reporting.Lock()
		defer r.reporting.Unlock()
		r.OnFailure(path, err)
	}
}

func (r *run) excludes(d *dir, name string, isDir bool) bool {
	if r.isSettled != nil && r.isSettled() {
		return true
	}
	return d.parent == nil && r.keptRecords.InTree(name) || r.keepsGateway(d, name) ||
		r.Records == KeepRecords && (r.keptRecords.holdsVolume(d, name) || r.keptRecords.holdsTrash(d, name)) ||
		r.exclusions.Has(name, isDir, d.path) || r.spares(d, name, isDir)
}

func (r *run) skips(xattr string) bool { return matchesAny(r.SkipXattrs, xattr) }

func matchesAny(patterns []string, xattr string) bool {
	for _, pattern := range patterns {
		if match, _ := fnmatch.Match(strings.TrimSpace(pattern), xattr); match { // Run has checked the patterns
			return true
		}
	}
	return false
}

// copier is the walk that changes the destination.
type copier struct {
	*run
	hardLinks hardLinks
	kept      keptFiles
	newNames  newNames
	limits    limits
	pair      snapdiff.Pair // of an update
	moves     moves
	pass      int
	crowding  crowding
}

func (c *copier) copyTree() (err error) {
	if c.Update != nil {
		if c.pair, err = snapdiff.NewPair(c.Update.Base, c.roots.src); err != nil {
			return inSource(err)
		}
	}
	c.hardLinks.remember = c.Delete
	var only *pathNode
	for c.pass = 1; err == nil && c.ctx.Err() == nil; c.pass++ {
		failed := &PathSet{}
		c.retry = nil
		if c.Delete && c.pass < maxPasses {
			c.retry = failed
		}
		err = c.walkOnce(only)
		if err == nil && c.Update != nil && c.pass == 1 {
			err = c.findOtherNames(failed)
		}
		if failed.IsEmpty() {
			break
		}
		only = &failed.root
	}
	c.retry = nil
	c.LinkedOutside = uint64(max(0, c.hardLinks.unfinished.Load()))
	c.endMoves(err != nil || c.ctx.Err() != nil)
	// Also after a cancellation, since the walk may have lifted some.
	err = errors.Join(err, c.setLimits())
	return errors.Join(c.ctx.Err(), err, c.hardLinks.firsts.close(), c.kept.sources.close())
}

// walkOnce visits everything if only is nil.
func (c *copier) walkOnce(only *pathNode) error {
	root, err := c.openTop()
	if err != nil {
		return err
	}
	defer root.src.Close()
	root.only, root.fresh = only, c.roots.created && c.pass == 1
	if c.Update != nil {
		root.past = past{base: c.Update.Base, doubt: c.Update.Doubtful.top()}
	}
	if !root.partial {
		if err := c.prepare(root); err != nil {
			return fmt.Errorf("%s: %w", c.Destination, err)
		}
	}
	if c.Update != nil && c.pass == 1 {
		c.stage()
	}
	walk(c.run, c, root)
	return nil
}
