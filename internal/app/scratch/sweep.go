package scratch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxListers = 8
	maxWaiting = 16384 // files that will be tried again

	firstPause = 10 * time.Millisecond
	maxPause   = time.Second
	// busyPatience is how long other clients get to release a file that they only cache.
	busyPatience = 2 * time.Second
	// migrationPatience is far above the rank's wait with the default session_validity.
	migrationPatience = 10 * time.Minute
)

var (
	errMigrating = errors.New("it keeps moving between ranks")
	// errKept is for a file that is recent, gone or of another type, and so is not reported.
	errKept = errors.New("kept")
)

// candidate is a name on its way through a sweep. Once Unused.Ino is set, it holds a reference.
type candidate struct {
	client.Removal
	dir  *directory
	attr wire.Attr
}

// chore is what a sweep does to the files that it finds.
type chore interface {
	// prepare precedes the walk.
	prepare(ctx context.Context, c *vfs.Call) error
	// takes reports whether entries of a file type are candidates.
	takes(kind uint32) bool
	// attempt is repeated for a while if it fails with EBUSY or EINPROGRESS.
	attempt(ctx context.Context, c *vfs.Call, file *candidate) error
	// conclude gets the result of the last attempt.
	conclude(file *candidate, err error)
	// finishDir follows all that was below a directory.
	finishDir(ctx context.Context, d *directory)
}

// plan is what a sweep is to do.
type plan struct {
	chore       chore
	exclude     Exemptions
	jobs        int
	skipVolumes bool              // the read-only ones
	skipRecords bool              // Capstan's own
	guard       *unconfirmedGuard // nil if the chore changes nothing
	onError     func(error)
}

// sweep walks a tree, and passes its files to a chore.
type sweep struct {
	plan
	session  *vfs.Session
	stop     context.CancelCauseFunc
	queue    chan *candidate
	inFlight chan struct{}
	top      string              // the path
	topIno   wire.Ino            // 0 until the run is known to be possible
	volumes  map[wire.Ino]string // the read-only ones, by their directories
	records  records
	needed   map[string]bool // see exclude.Paths
	waiting  errgroup.Group

	dirs, files, excluded, failures atomic.Uint64

	mu       sync.Mutex // also held during the callbacks of a chore's user
	warnings []string   // about one for each pattern and volume
}

// run awaits the attempts in flight when ctx ends, so that each is reported.
func (s *sweep) run(ctx context.Context, session *vfs.Session, tree Tree, p plan) error {
	ctx, s.stop = context.WithCancelCause(ctx)
	defer s.stop(nil)
	s.plan = p
	s.session = session
	s.queue = make(chan *candidate, p.jobs)
	s.inFlight = make(chan struct{}, p.jobs)
	s.top = tree.Path
	s.waiting.SetLimit(maxWaiting)
	return session.Do("walk", func(c *vfs.Call) error {
		ino, err := tree.find(c)
		if err != nil {
			return fmt.Errorf("%s: %w", tree.Path, err)
		}
		if err := s.checkExemptions(ino, c.Cluster().String()); err != nil {
			return err
		}
		if err := s.keepUnreached(ino, c.RootPath); err != nil {
			return err
		}
		s.topIno = ino
		if s.exclude.whole != "" {
			s.excluded.Add(1)
			s.warn(fmt.Sprintf("kept all of %q: the pattern %q covers it", s.top, s.exclude.whole))
			return nil
		}
		if s.skipRecords {
			if s.records, err = findRecords(c, ino); err != nil {
				return fmt.Errorf("%s: %w", tree.Path, err)
			}
		}
		if s.skipVolumes {
			if inVolume, err := s.findVolumes(ctx, c, ino); err != nil {
				return fmt.Errorf("look for read-only volumes: %w", err)
			} else if inVolume {
				return nil
			}
		}
		if err := s.chore.prepare(ctx, c); err != nil {
			return err
		}
		return s.work(ctx, c, ino, tree.only)
	})
}

func (s *sweep) work(ctx context.Context, c *vfs.Call, top wire.Ino, only string) error {
	var workers sync.WaitGroup
	for range s.jobs {
		workers.Go(func() {
			for file := range s.queue {
				s.process(ctx, file)
			}
		})
	}
	s.list(ctx, c, top, only)
	close(s.queue)
	workers.Wait()
	if err := s.waiting.Wait(); err != nil {
		return err
	}
	if ctx.Err() == nil {
		s.warn(s.exclude.rules.Warnings()...)
	}
	return context.Cause(ctx)
}

// process makes the first attempt. Further ones wait elsewhere, so that they hold no worker up.
func (s *sweep) process(ctx context.Context, file *candidate) {
	err := s.try(ctx, file)
	if patience(err) == 0 {
		s.finish(ctx, file, err)
		return
	}
	s.waiting.Go(func() error {
		s.finish(ctx, file, s.retry(ctx, file, err))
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

func (s *sweep) retry(ctx context.Context, file *candidate, err error) error {
	for waited, pause := time.Duration(0), firstPause; waited < patience(err); {
		select {
		case <-ctx.Done():
			return errKept
		case <-time.After(pause):
		}
		last := err
		if err = s.try(ctx, file); errors.Is(err, last) {
			waited, pause = waited+pause, min(3*pause, maxPause)
		} else {
			waited, pause = 0, firstPause
		}
	}
	return err
}

func (s *sweep) try(ctx context.Context, file *candidate) error {
	s.inFlight <- struct{}{}
	defer func() { <-s.inFlight }()
	if err := s.guard.check(); err != nil {
		s.stop(err)
	}
	if ctx.Err() != nil {
		return errKept
	}
	return s.session.Do("sweep", func(c *vfs.Call) error {
		if file.Unused.Ino == 0 {
			if err := s.lookup(c, file); err != nil {
				return err
			}
		}
		return s.chore.attempt(ctx, c, file)
	})
}

func (s *sweep) lookup(c *vfs.Call, file *candidate) error {
	e, err := c.Client.Lookup(c.K, file.Dir, file.Name)
	if err != nil {
		return err
	}
	s.files.Add(1)
	file.Unused.Ino = e.Ino
	if !s.chore.takes(e.Attr.Mode & syscall.S_IFMT) {
		return errKept
	}
	return nil
}

func (s *sweep) finish(ctx context.Context, file *candidate, err error) {
	s.chore.conclude(file, err)
	if file.Unused.Ino != 0 {
		s.session.Client.Forget(file.Unused.Ino, 1)
	}
	s.release(ctx, file.dir)
}

func (s *sweep) warn(warnings ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.warnings = append(s.warnings, warnings...)
}

func (s *sweep) fail(path string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures.Add(1)
	s.onError(fmt.Errorf("%s: %w", path, err))
}
