// Package standby follows the journal of a rank that another daemon holds, and keeps a cache of what
// the entries say (docs/internals/recovery.md). It reads only the journal and writes nothing.
//
// The cache is what a replay would build, plus the records of expired segments. Those are clean, and
// stay while there is room. Sessions and other tables are not kept: the successor reads them from the
// last segment.
package standby

import (
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/internal/rankjournal"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Follower is driven by its caller: send the read from Next, and pass the answer to Done.
type Follower struct {
	cfg      cache.Config
	limit    int64
	tail     tail
	cache    *cache.Warm
	segments []segment // not expired
	applied  journal.Pos

	overtaken int
}

type segment struct {
	start  journal.Mark
	before cache.Checkpoint
}

// Handover is what a follower gives the rank that its daemon starts. The zero value gives nothing.
type Handover struct {
	Cache    *cache.Cache
	Segments []journal.Mark // the starts of those that have not expired
	Applied  journal.Pos    // the cache has the entries up to here
}

// New returns a follower of a rank, with a cache of at most limit bytes besides the dirty records.
func New(cfg cache.Config, limit int64) *Follower {
	return &Follower{cfg: cfg, limit: limit, cache: cache.NewWarm(cfg, limit),
		tail: tail{location: rankjournal.Location{Pool: cfg.Pool, Rank: cfg.Rank}}}
}

// SetLimit changes the size of the cache. It shrinks at the next Done.
func (f *Follower) SetLimit(limit int64) {
	f.limit = limit
	f.cache.SetLimit(limit)
}

// Next returns the next read. It is the same until Done, so a read may be abandoned.
func (f *Follower) Next() (wire.ObjectID, []wire.ObjOp) { return f.tail.next() }

// Done takes the answer and reports whether the follower has caught up. If it cannot continue, it
// starts over with an empty cache. It returns an error only if the journal was unreadable.
func (f *Follower) Done(errno uint32, res []wire.ObjResult) (caughtUp bool, err error) {
	if caughtUp, err = f.tail.done(errno, res, f.apply); err == nil {
		f.expire()
		f.cache.Shrink()
		return caughtUp, nil
	}
	overtaken := f.overtaken
	if errors.Is(err, errOvertaken) {
		overtaken++
	}
	*f = *New(f.cfg, f.limit)
	f.overtaken = overtaken
	if errors.Is(err, errNewWriter) || errors.Is(err, errOvertaken) {
		return false, nil
	}
	return false, err
}

// Overtaken counts how often the follower has lost its cache because it was too slow.
func (f *Follower) Overtaken() int { return f.overtaken }

func (f *Follower) apply(rec journal.Record) error {
	e, err := record.DecodeEntry(rec.Data)
	if err == nil {
		if e.Tables != nil {
			f.segments = append(f.segments, segment{journal.Mark{Pos: rec.Pos, Seq: rec.Seq, Inc: rec.Inc}, f.cache.Checkpoint()})
		}
		f.expire()
		err = f.cache.Replay(&e, rec.Pos, rec.End)
	}
	if err != nil {
		return fmt.Errorf("journal entry at %d: %w", rec.Pos, err)
	}
	f.applied = rec.End
	return nil
}

// expire marks clean what the rank has written back, which is all before the header's start.
func (f *Follower) expire() {
	n := 0
	for n+1 < len(f.segments) && f.segments[n+1].start.Pos <= f.tail.header.Expire.Pos {
		n++
	}
	f.segments = f.segments[n:]
	if n > 0 {
		f.cache.Flushed(f.segments[0].before, f.segments[0].start.Pos)
	}
}

// Inodes counts the cached inodes.
func (f *Follower) Inodes() int { return f.cache.Len() }

// Handover ends the following. The rank's previous holder must be fenced, and a read that was sent
// after that must have caught up.
func (f *Follower) Handover() Handover {
	if len(f.segments) == 0 || f.segments[0].start.Pos != f.tail.header.Expire.Pos {
		return Handover{}
	}
	h := Handover{Cache: f.cache.Cache, Applied: f.applied}
	for _, s := range f.segments {
		h.Segments = append(h.Segments, s.start)
	}
	return h
}
