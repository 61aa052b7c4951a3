package server

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

const (
	followPause = 100 * time.Millisecond // after catching up
	followRetry = 5 * time.Second        // after an error
)

// standby follows the journal that the monitors name, until the daemon gets a rank.
type standby struct {
	mu      sync.Mutex
	current *follower // nil: none
	ended   bool
}

// follower runs one mds.Standby on a goroutine of its own.
type follower struct {
	rank     wire.Rank
	core     *mds.Standby
	cancel   context.CancelFunc
	done     chan struct{}
	inodes   atomic.Int64
	caughtUp atomic.Int64 // when it last had, or began
}

// FollowStatus describes a standby that follows a rank.
type FollowStatus struct {
	Rank      int   `json:"rank"`
	Inodes    int64 `json:"inodes"`
	LagMillis int64 `json:"lag_ms"` // since it last reached the end of the journal
}

// status returns nil if no rank is followed.
func (s *standby) status() *FollowStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.current; f != nil {
		return &FollowStatus{int(f.rank), f.inodes.Load(), (now() - f.caughtUp.Load()) / 1e6}
	}
	return nil
}

// followRank follows a rank from now on, or none for NoRank.
func (d *Daemon) followRank(rank wire.Rank) {
	s := &d.standby
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended || s.current != nil && s.current.rank == rank {
		return
	}
	if s.current != nil {
		s.current.cancel()
	}
	s.current = nil
	if rank == wire.NoRank {
		return
	}
	ctx, cancel := context.WithCancel(d.ctx)
	f := &follower{rank: rank, cancel: cancel, done: make(chan struct{}),
		core: mds.NewStandby(mds.Config{Rank: rank, MetaPool: d.metaPool(), CacheBytes: d.tuning.Load().cacheBytes})}
	f.caughtUp.Store(now())
	s.current = f
	d.log.Info().Int32("rank", int32(rank)).Msg("following the journal")
	d.wg.Go(func() {
		defer close(f.done)
		for ctx.Err() == nil {
			pause := followPause
			if err := d.catchUp(ctx, f, 0); errors.Is(err, objecter.ErrBlocklisted) {
				d.lost(err) // after a second quorum, the monitors do not know that it is fenced
				return
			} else if err != nil && ctx.Err() == nil {
				d.log.Warn().Err(err).Int32("rank", int32(rank)).Msg("cannot follow the journal")
				pause = followRetry
			}
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		}
	})
}

// catchUp reads to the end of the journal.
func (d *Daemon) catchUp(ctx context.Context, f *follower, barrier wire.Epoch) error {
	for caughtUp := false; !caughtUp; {
		f.core.Tune(mds.Config{CacheBytes: d.tuning.Load().cacheBytes})
		obj, ops := f.core.Next()
		r, err := d.obj.Do(ctx, obj, ops, objecter.Options{Barrier: barrier})
		if before := f.core.Overtaken(); err == nil {
			caughtUp, err = f.core.Done(r.Errno, r.Ops)
			if f.core.Overtaken() > before {
				d.log.Warn().Int32("rank", int32(f.rank)).Int64("inodes", f.inodes.Load()).
					Msg("the standby fell behind the journal and starts over with an empty cache")
			}
		}
		f.inodes.Store(int64(f.core.Inodes()))
		if err != nil {
			return err
		}
	}
	f.caughtUp.Store(now())
	return nil
}

// endStandby returns what makes the core of the assigned rank: a warm one if that rank was followed.
func (d *Daemon) endStandby(rank wire.Rank, barrier wire.Epoch) func(mds.Config) *mds.Rank {
	s := &d.standby
	s.mu.Lock()
	f := s.current
	s.current, s.ended = nil, true
	s.mu.Unlock()
	if f == nil {
		return mds.New
	}
	f.cancel()
	<-f.done
	if f.rank != rank {
		return mds.New
	}
	if err := d.catchUp(d.ctx, f, barrier); err != nil {
		d.log.Warn().Err(err).Msg("cannot use the standby's cache")
		return mds.New
	}
	d.log.Info().Int("inodes", f.core.Inodes()).Msg("taking over with a warm cache")
	return f.core.Promote
}
