package scratch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/inowalk"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

// Further outcomes of a migration. It also has Open and Used.
const (
	Movable Outcome = "movable" // it would be moved without DryRun
	Moved   Outcome = "moved"
	Claimed Outcome = "claimed" // by an evicted host that may return with data or locks
)

var (
	errCannotMove = errors.New("a metadata server is too old to move files: finish the upgrade")
	errMoveKey    = errors.New("moving files needs a key that may write, without a path and without --root-squash, as a server has")
)

// MigrationTotals count names. Bytes is the sum of the sizes of Movable and Moved.
type MigrationTotals struct {
	Dirs     uint64 `json:"directories"`
	Files    uint64 `json:"files"`
	Movable  uint64 `json:"movable"`
	Moved    uint64 `json:"moved"`
	Bytes    uint64 `json:"bytes"`
	Copied   uint64 `json:"bytes_copied"` // without holes, and with the files that were given up
	InPool   uint64 `json:"already_in_pool"`
	Skipped  uint64 `json:"skipped"` // Open, Used or Claimed
	Excluded uint64 `json:"excluded"`
	Errors   uint64 `json:"errors"`
}

// Migration is one run that moves the data of files to a pool. The callbacks are not called concurrently.
type Migration struct {
	Pool    string
	From    string    // unless empty, only the files in this pool are moved
	Since   time.Time // unless zero, a file with a later time stays
	MinSize uint64
	DryRun  bool
	Exclude Exemptions
	Jobs    int              // files at a time
	Rate    uint64           // bytes per second; 0: no limit
	OnFile  func(File) error // an error stops the migration
	OnError func(error)      // the migration goes on

	IncludeVolumes bool // judge the files of read-only volumes by Since too

	sweep
	target   *target
	from     uint32
	throttle *throttle
	copied   atomic.Uint64
	moving   sync.Map        // has the inode numbers in progress, since a file may have several names
	totals   MigrationTotals // guarded by mu
}

// Totals may be called during Run.
func (m *Migration) Totals() MigrationTotals {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.totals
	t.Dirs = m.dirs.Load()
	t.Files = m.files.Load()
	t.Copied = m.copied.Load()
	t.Excluded = m.excluded.Load()
	t.Errors = m.failures.Load()
	return t
}

// Run migrates a tree, or one file. When ctx ends, the files in progress stay where they were.
func (m *Migration) Run(ctx context.Context, s *vfs.Session, tree Tree) (err error) {
	if s.ReadOnly || s.RootPath != "/" || s.Client.SquashesRoot() {
		return errMoveKey
	}
	m.target = &target{maps: s.Maps}
	if m.target.id, err = findDataPool(s.Maps, m.Pool); err != nil {
		return err
	}
	m.target.askBacklog = func(ctx context.Context) (uint64, error) { return waitingBytes(ctx, s, m.target.id) }
	if m.From != "" {
		if m.from, err = findDataPool(s.Maps, m.From); err != nil {
			return err
		}
	}
	m.throttle = newThrottle(m.Rate)
	skipVolumes := !m.Since.IsZero() && !m.IncludeVolumes
	err = tree.orFile(func(t Tree) error {
		tree = t
		return s.Do("walk", func(c *vfs.Call) error {
			_, err := t.find(c)
			return err
		})
	})
	if err != nil {
		return fmt.Errorf("%s: %w", path.Join(tree.Path, tree.only), err)
	}
	refusal := m.Exclude.settleDoubts(ctx, s, tree, m.Jobs, !skipVolumes)
	var guard *unconfirmedGuard
	if !m.DryRun {
		if refusal != nil {
			return refusal
		}
		guard = &unconfirmedGuard{maps: s.Maps, allPools: true}
	}
	err = m.run(ctx, s, tree, plan{chore: m, exclude: m.Exclude, jobs: m.Jobs, skipVolumes: skipVolumes, guard: guard, onError: m.OnError})
	if refusal != nil && err == nil {
		m.warn(fmt.Sprintf("without --dry-run this migration would be refused: %v", refusal))
	}
	return err
}

func (m *Migration) prepare(context.Context, *vfs.Call) error { return nil }
func (m *Migration) takes(kind uint32) bool                   { return kind == syscall.S_IFREG }
func (m *Migration) finishDir(context.Context, *directory)    {}

// attempt judges by the cached attributes, so that no writer is asked for its own.
func (m *Migration) attempt(ctx context.Context, c *vfs.Call, file *candidate) error {
	ino := file.Unused.Ino
	file.Unused.Since = wire.Time{Sec: math.MaxInt64}
	if !m.Since.IsZero() {
		file.Unused.Since = wire.TimeOf(m.Since)
	}
	cached, err := c.Client.CachedAttr(ino)
	if err != nil {
		return err
	}
	if file.attr.Mode == 0 && (cached.Size < m.MinSize || !file.Unused.Holds(&cached.Attr)) {
		return errKept
	}
	file.attr = cached.Attr
	if _, busy := m.moving.LoadOrStore(ino, true); busy {
		return errKept // it is reported under its other name
	}
	defer m.moving.Delete(ino)
	admit := func(ctx context.Context, n uint64) (func(), error) {
		if err := m.guard.check(); err != nil {
			m.stop(err)
			return nil, err
		}
		done, err := m.throttle.admit(ctx, n)
		if err != nil {
			return nil, err
		}
		if err := m.target.takeRoom(ctx, n); err != nil {
			done()
			return nil, err
		}
		return done, nil
	}
	err = c.Client.MoveToPool(ctx, client.PoolMove{Ino: ino, Pool: m.target.id, From: m.from, Since: file.Unused.Since,
		DryRun: m.DryRun, Admit: admit, Copied: func(n uint64) { m.copied.Add(n) }})
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		return errKept
	}
	return err
}

func (m *Migration) conclude(file *candidate, err error) {
	path := m.pathOf(file.dir, file.Name)
	switch {
	case err == nil && m.DryRun:
		m.report(file, Movable)
	case err == nil:
		m.report(file, Moved)
	case errors.Is(err, errKept), errors.Is(err, syscall.EDOM), inowalk.Gone(err):
	case errors.Is(err, syscall.EEXIST):
		m.mu.Lock()
		m.totals.InPool++
		m.mu.Unlock()
	case errors.Is(err, syscall.EBUSY):
		m.report(file, Open)
	case errors.Is(err, syscall.ECANCELED):
		m.report(file, Used)
	case errors.Is(err, syscall.ENOLCK):
		m.report(file, Claimed)
	case errors.Is(err, syscall.ENOSYS):
		m.stop(errCannotMove)
	case errors.Is(err, syscall.ENOSPC):
		m.stop(fmt.Errorf("the pool %q is too full: free space or add disks, and run the command again", m.Pool))
	case errors.Is(err, errNoBacklog):
		m.stop(err)
	case errors.Is(err, syscall.EXDEV):
		m.stop(notDataPool(m.Pool))
	case errors.Is(err, syscall.EIO):
		m.fail(path, fmt.Errorf("it is damaged, and stays where it is; see `capstan damage ls`: %w", err))
	case errors.Is(err, syscall.EINPROGRESS):
		m.fail(path, errors.New("it keeps moving between ranks, or its rank cannot remove an earlier copy"))
	default:
		m.fail(path, err)
	}
}

func (m *Migration) report(file *candidate, outcome Outcome) {
	line := m.describe(file, outcome)
	m.mu.Lock()
	defer m.mu.Unlock()
	switch t := &m.totals; outcome {
	case Movable:
		t.Movable++
		t.Bytes += line.Size
	case Moved:
		t.Moved++
		t.Bytes += line.Size
	default:
		t.Skipped++
	}
	if err := m.OnFile(line); err != nil {
		m.stop(err)
	}
}
