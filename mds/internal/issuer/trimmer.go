package issuer

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	trimIntervalNs = 40e6
	// restNs is how long an unused range waits for its client to write again.
	restNs = 500e6
)

// RangeTrimmer removes the ranges of released caps at a limited rate. A file that was created and
// never written still has one, and a kernel may release a million such files at once. Their entries
// would stall the rank and outrun its standby. A range that stays behind only costs a size probe.
type RangeTrimmer struct {
	Batch int // entries per interval; 0: no limit

	caps    *Caps
	queue   []wire.Ino // no longer than the cache
	used    int        // of the current batch
	batchAt int64
	timer   timer.Timer

	resting   agenda.Agenda[wire.Ino]
	restUntil map[wire.Ino]int64 // of the same files
}

// Watch has the unused ranges of a file removed once it has rested. After a crash they would pass for
// those of a dead writer, and move the mtime. That of an empty file stays in any case.
// A crowded file may never rest, so nothing postpones its turn.
func (t *RangeTrimmer) Watch(in *cache.Inode) {
	if crowded(in) {
		if t.restUntil[in.Ino()] == 0 {
			t.rest(in)
		}
	} else if in.Rec.Size != 0 && slices.ContainsFunc(in.Rec.Ranges, unusedIn(in)) {
		t.rest(in)
	}
}

func (t *RangeTrimmer) rest(in *cache.Inode) {
	if t.restUntil == nil {
		t.restUntil = map[wire.Ino]int64{}
	}
	due := t.caps.Env.Now + restNs
	if t.restUntil[in.Ino()] == 0 {
		t.resting.Add(due, in.Ino())
		t.caps.Env.Timers.Advance(&t.timer, due)
	}
	t.restUntil[in.Ino()] = due
}

// queueRested moves the files that have rested to the queue.
func (t *RangeTrimmer) queueRested() {
	e := t.caps.Env
	for turn := e.Turn(); t.resting.Next() <= e.Now && turn.Next(); {
		_, ino := t.resting.Take()
		if due := t.restUntil[ino]; due > e.Now {
			t.resting.Add(due, ino)
			continue
		}
		delete(t.restUntil, ino)
		t.queue = append(t.queue, ino)
	}
	if due := t.resting.Next(); due != agenda.Never {
		e.Timers.Advance(&t.timer, max(due, e.Now+trimIntervalNs))
	}
}

// allows reports whether the current batch has room.
func (t *RangeTrimmer) allows() bool {
	if now := t.caps.Env.Now; now-t.batchAt >= trimIntervalNs {
		t.batchAt, t.used = now, 0
	}
	return t.Batch == 0 || t.used < t.Batch
}

func (t *RangeTrimmer) add(in *cache.Inode) {
	switch {
	case len(in.Rec.Ranges) == 0:
	case t.allows() || len(t.queue) >= t.caps.Cache.Len():
		t.used++
		t.caps.TrimRanges(in)
	default:
		t.queue = append(t.queue, in.Ino())
		t.caps.Env.Timers.Advance(&t.timer, t.batchAt+trimIntervalNs)
	}
}

func (t *RangeTrimmer) tick() {
	if !t.timer.Due(t.caps.Env.Now) {
		return
	}
	t.caps.Env.Timers.Stop(&t.timer)
	t.queueRested()
	for ; len(t.queue) > 0 && t.allows(); t.queue = t.queue[1:] {
		if in := t.caps.Cache.Inode(t.queue[0]); in != nil && t.mayTrim(in) {
			t.used++
			t.caps.TrimRanges(in)
		}
	}
	if len(t.queue) > 0 {
		t.caps.Env.Timers.Advance(&t.timer, t.batchAt+trimIntervalNs)
	} else {
		t.queue = nil
	}
}

// TrimNow removes the unused ranges of a file, whatever the rate.
func (t *RangeTrimmer) TrimNow(in *cache.Inode) {
	if t.mayTrim(in) {
		t.caps.TrimRanges(in)
	}
}

// mayTrim reports whether a queued file may still have an unused range.
func (t *RangeTrimmer) mayTrim(in *cache.Inode) bool {
	return len(in.Rec.Ranges) > 0 && in.Primary() != nil && t.caps.Subtrees.FrozenBy(in) == nil && !in.IsStray() && t.caps.Env.Active()
}
