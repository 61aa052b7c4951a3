package walk

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/internal/extsort"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// tailEvery is short against the time in which a busy rank writes and trims 16 MiB of journal.
const tailEvery = 100 * time.Millisecond

// follower copies the journal of one rank to a spool. It decodes nothing and shares no lock with the
// rest of a reading, so it keeps up with the rank whatever that does.
type follower struct {
	scratch *scratch

	mu    sync.Mutex
	tail  tail
	spool *extsort.Spool // entries by position
}

// catchUp reads the journal from its start, which a running rank may trim at that moment.
func (f *follower) catchUp(ctx context.Context) error {
	for try := 0; ; try++ {
		if err := errors.Join(f.swap().Close(), f.tail.begin(ctx)); err != nil {
			return err
		}
		if err := f.tail.follow(ctx); !f.tail.live || try == restarts || !errors.Is(err, errOvertaken) {
			return err
		}
	}
}

func (f *follower) advance(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.tail.follow(ctx)
}

func (f *follower) keepUp(ctx context.Context) error {
	for pause(ctx, tailEvery) == nil {
		if err := f.advance(ctx); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// swap returns what was copied so far, and begins a new spool.
func (f *follower) swap() *extsort.Spool {
	f.mu.Lock()
	defer f.mu.Unlock()
	full := f.spool
	f.spool = f.scratch.spool()
	return full
}

// journals follows the journals of several ranks.
type journals struct {
	followers []*follower
	heads     []journal.Header // as they were at the start, in the same order
	ends      []journal.Pos    // likewise
	running   sync.WaitGroup
	cancel    context.CancelFunc
}

// followJournals returns once it has read all journals to their ends. It goes on until stop, and calls
// fail if it cannot. So a reading learns at once that a daemon has taken a rank that was down.
func followJournals(ctx context.Context, o Objects, p fsck.Params, ranks []wire.Rank, s *scratch, fail func(error)) (*journals, error) {
	j := &journals{heads: make([]journal.Header, len(ranks)), ends: make([]journal.Pos, len(ranks))}
	ctx, j.cancel = context.WithCancel(ctx)
	errs := make([]error, len(ranks))
	var begun sync.WaitGroup
	for i, rank := range ranks {
		f := &follower{scratch: s, spool: s.spool()}
		f.tail = tail{o: o, pool: p.MetaPool, rank: rank, live: p.Runs(rank), revived: slices.Contains(p.Revived, rank),
			each: func(at journal.Pos, entry []byte) error { return f.spool.Add(uint64(at), entry) }}
		j.followers = append(j.followers, f)
		begun.Add(1)
		j.running.Go(func() {
			err := f.catchUp(ctx)
			errs[i], j.heads[i], j.ends[i] = err, f.tail.head, f.tail.cursor.Mark().Pos
			begun.Done()
			if err == nil {
				if err := f.keepUp(ctx); err != nil {
					fail(err)
				}
			}
		})
	}
	begun.Wait()
	if err := cmp.Or(errs...); err != nil {
		return nil, errors.Join(err, j.close())
	}
	return j, nil
}

// objects names those that each journal had at the start, including the object of its next entry.
func (j *journals) objects() map[wire.Rank][]wire.ObjectID {
	all := map[wire.Rank][]wire.ObjectID{}
	for i, f := range j.followers {
		pool, rank := f.tail.pool, f.tail.rank
		all[rank] = []wire.ObjectID{headObject(pool, rank)}
		for index := uint64(j.heads[i].Expire.Pos) / journal.ObjectBytes; index <= uint64(j.ends[i])/journal.ObjectBytes; index++ {
			all[rank] = append(all[rank], journalObject(pool, rank, index))
		}
	}
	return all
}

// advance reads all journals to their ends, at the same time.
func (j *journals) advance(ctx context.Context) error {
	var g errgroup.Group
	for _, f := range j.followers {
		g.Go(func() error { return f.advance(ctx) })
	}
	return g.Wait()
}

// stop ends the following.
func (j *journals) stop() {
	j.cancel()
	j.running.Wait()
}

// drain passes the entries that were read since the last call to fn, whose error means damage.
func (j *journals) drain(ctx context.Context, prog Progress, fn func(wire.Rank, *mds.EntryRecord) error) (err error) {
	var spools []*extsort.Spool
	done, total := 0, 0
	for i, f := range j.followers {
		spools = append(spools, f.swap())
		total += spools[i].Len()
	}
	for i, spool := range spools {
		rank := j.followers[i].tail.rank
		if err == nil {
			err = spool.Drain(func(at uint64, entry []byte) error {
				done++
				prog("applying journals", done, total)
				if err := ctx.Err(); err != nil {
					return err
				}
				return decodeEntry(rank, journal.Pos(at), entry, fn)
			})
		}
		err = errors.Join(err, spool.Close())
	}
	return err
}

func (j *journals) close() (err error) {
	j.stop()
	for _, f := range j.followers {
		err = errors.Join(err, f.spool.Close())
	}
	return err
}
