package mds

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Back-pressure. Updates are answered before they are durable, so clients can outrun the OSDs, and
// an update stays in memory until its entry and its dirfrag are written. New updates therefore
// wait, before they take any lock, while one of three limits is reached. Reads go on.
const (
	whyBacklog   = "too much of the journal is not durable yet"
	whyUntrimmed = "the journal is too long: directories are not written yet"
	whyCompleted = "the client has too many completed requests behind an unfinished one"
)

// throttle holds the updates that wait.
type throttle struct {
	held []heldUpdate // oldest first; a client has at most one for each calling thread

}

type heldUpdate struct {
	q  *request
	id uint64 // requests are recycled
}

func (h heldUpdate) waiting() bool {
	return h.q.alive && h.q.set.Owner.Req == h.id && h.q.inList &&
		(h.q.why == whyBacklog || h.q.why == whyUntrimmed || h.q.why == whyCompleted)
}

// maxBacklog limits the journal bytes that are not durable. An entry pins up to five times its size
// in the cache.
func (r *Rank) maxBacklog() journal.Pos {
	return journal.Pos(min(max(r.cache.Limit()/32, 4<<10), 8<<20))
}

// maxUntrimmed limits the journal's segments. Requests that free space get twice as many, because
// dirfrag writes may be waiting for space. On a full volume the journal must fit the OSDs' reserve.
func (r *Rank) maxUntrimmed(q *request) int {
	if r.spaceLow() {
		return 2*r.maxSegments() + 1
	}
	n := max(2*r.cfg.MaxSegments+2, int(r.cache.Limit()/8)/r.cfg.SegmentBytes)
	if q.Op == wire.OpUnlink || q.Op == wire.OpRmdir || q.Op == wire.OpSetattr && q.Set&wire.SetSize != 0 {
		return 2 * n
	}
	return n
}

// throttleReason says why q may not start; "" if it may.
func (r *Rank) throttleReason(q *request) string {
	switch {
	case r.log.End()-r.log.Durable() > r.maxBacklog():
		return whyBacklog
	case r.log.Segments() > r.maxUntrimmed(q):
		return whyUntrimmed
	case q.sess.Done.Len() > sessions.Share(r.cache.Limit(), r.sessions.Len()) && q.Tid > q.sess.Done.Oldest() && q.sess.OldestUnfinished():
		return whyCompleted
	}
	return ""
}

// throttled parks a new request if it would add to the journal and a limit is reached. An open for
// writing counts, since it journals a write range and leads to flushes.
func (r *Rank) throttled(q *request) bool {
	if q.replay || q.sess == r.self || !q.Op.Mutates() && (q.Op != wire.OpOpen || q.Want&caps.FileWr == 0 || !q.hasCap(r)) {
		return false
	}
	why := r.throttleReason(q)
	if why == "" {
		return false
	}
	r.throttle.held = append(r.throttle.held, heldUpdate{q, q.set.Owner.Req})
	r.park(q, why)
	return true
}

// hasCap is false for the open by which a client announces a file that it has open already, after a
// migration. That one must not wait, or the file could be purged.
func (q *request) hasCap(r *Rank) bool {
	in := r.cache.Inode(q.Ino)
	return in != nil && in.Caps.Get(q.sess.ID()) != nil
}

// releaseThrottled runs the held updates that the limits allow, one by one.
func (r *Rank) releaseThrottled() {
	t := &r.throttle
	if len(t.held) == 0 || r.log.End()-r.log.Durable() > r.maxBacklog() {
		return
	}
	if r.log.Segments() > r.maxSegments() {
		r.log.ExpireSoon() // no new segment would prompt it
	}
	t.held = slices.DeleteFunc(t.held, func(h heldUpdate) bool {
		if !h.waiting() {
			return true
		}
		if why := r.throttleReason(h.q); why != "" {
			h.q.why = why
			return false
		}
		r.again(h.q)
		r.settle()
		return true
	})
}

// Throttling says why the rank holds requests back, one sentence for each cause. Short waits are
// normal under load and are left out.
func (r *Rank) Throttling() []string {
	out := []string{}
	for _, why := range [...]string{whyBacklog, whyUntrimmed, whyCompleted} {
		n := 0
		for _, h := range r.throttle.held {
			if h.waiting() && h.q.why == why && r.env.Now-h.q.began >= admitWait {
				n++
			}
		}
		if n > 0 {
			out = append(out, fmt.Sprintf("%d updates wait because %s (%d KiB not durable, %d segments)",
				n, why, (r.log.End()-r.log.Durable())>>10, r.log.Segments()))
		}
	}
	if r.env.Now < r.mem.crowdedUntil {
		out = append(out, "requests are delayed because "+r.cacheFullText())
	}
	return out
}

func (r *Rank) cacheFullText() string {
	text := fmt.Sprintf("the cache is full (%d of %d MiB, %d directories to write)", r.cache.Used()>>20, r.cache.Limit()>>20, len(r.cache.DirtyDirs()))
	if r.sessions.Len() == 0 {
		return text
	}
	s := slices.MaxFunc(r.sessions.All(), func(a, b *sessions.Session) int { return a.Caps.Len() - b.Caps.Len() })
	return fmt.Sprintf("%s; %s holds %d of the %d caps", text, s.Mount(), s.Caps.Len(), r.cache.NumCaps())
}

// throttleOwners names what a held request waits for; nil for other requests.
func (r *Rank) throttleOwners(q *request) []On {
	switch q.why {
	case whyBacklog:
		on := r.onJournal(r.log.End() - min(r.log.End(), r.maxBacklog()))
		on.Text += "; updates are throttled"
		return []On{on}
	case whyUntrimmed:
		return []On{{Kind: "object", Text: "the OSDs: " + q.why}}
	case whyCompleted:
		return []On{{Kind: "request", Client: q.sess.Instance.String(), Host: q.sess.Mount(), Tid: uint64(q.sess.Done.Oldest()), Text: q.why}}
	case whyCacheFull:
		return []On{{Kind: "rank", Rank: int32(r.cfg.Rank), Text: "room: " + r.cacheFullText()}}
	}
	return nil
}
