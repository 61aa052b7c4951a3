package request

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/fairshare"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Back-pressure. Updates are answered before they are durable, so clients can outrun the OSDs, and
// an update stays in memory until its entry and its dirfrag are written. New updates therefore
// wait, before they take any lock, while one of four limits is reached. Reads go on.
//
// A request that would add to an overfull cache waits for clients to release caps (4.8). A recall
// is only a hint, so that wait has a limit.
//
// Both hold back the clients that cause the pressure. One that has lately added less than half as
// much as the heaviest does not wait for the cache, and may exceed the journal's limits by a quarter.
const (
	// AdmitWaitNs is that limit.
	AdmitWaitNs      = int64(1e9)
	starvedWarningNs = 10e9 // how long health reports that it was reached

	shareHalfLifeNs = 1e9
	// releaseBurst limits the held updates that a step runs, since its own reply waits for them.
	releaseBurst = 16
)

var throttleReasons = []string{WaitBacklog, WaitUntrimmed, WaitCompleted, WaitPurge}

type throttle struct {
	held                    heldUpdates
	updates, loads          fairshare.Ledger
	crowded                 waits.List
	crowdedAt, starvedUntil int64
}

func newThrottle() throttle {
	shares := fairshare.Ledger{HalfLifeNs: shareHalfLifeNs}
	return throttle{updates: shares, loads: shares}
}

// Admit parks the request while the cache is too full, at most once.
func (q *Request) Admit() errno.Code {
	p := q.p
	if q.admitted || q.Replayed {
		return errno.OK
	}
	p.loads.Charge(&q.Session.Loads, p.Env.Now, 1)
	if q.Async() || !p.Cache.Crowded() || p.loads.Light(q.Session.Loads) {
		return errno.OK
	}
	q.admitted = true
	if len(p.crowded) == 0 {
		p.crowdedAt = p.Env.Now
		p.Recall.Hurry()
	}
	p.crowded.Wait(q.Waker())
	p.Env.Counts.Crowded++
	return q.Park(WaitRoom)
}

// Crowded reports whether requests wait for room in the cache.
func (p *Pipeline) Crowded() bool { return len(p.crowded) > 0 }

// AdmitWaiting runs them if there is room, or if they have waited long enough.
func (p *Pipeline) AdmitWaiting() {
	if !p.Crowded() {
		return
	}
	if p.Cache.Used() > p.Cache.Limit() {
		if p.Env.Now < p.crowdedAt+AdmitWaitNs {
			return
		}
		p.starvedUntil = p.Env.Now + starvedWarningNs
	}
	burst := p.crowded[:min(len(p.crowded), releaseBurst)]
	if p.crowded = p.crowded[len(burst):]; len(p.crowded) > 0 {
		p.Env.StepSoon()
	}
	burst.Wake()
	p.Settle()
}

// MaxBacklog limits the journal bytes that are not durable. An entry pins up to five times its size
// in the cache.
func (p *Pipeline) MaxBacklog() journal.Pos {
	return journal.Pos(min(max(p.Cache.Limit()/32, 4<<10), 8<<20))
}

func (p *Pipeline) backlog() journal.Pos { return p.Log.End() - p.Log.Durable() }

// maxUntrimmed limits the journal's segments. Requests that free space get twice as many, because
// dirfrag writes may be waiting for space. On a full volume the journal must fit the OSDs' reserve.
func (p *Pipeline) maxUntrimmed(q *Request, light bool) int {
	limits := p.Log.Limits()
	if limits.SpaceLow {
		return 2*limits.Segments + 1
	}
	n := max(2*limits.Segments+2, int(p.Cache.Limit()/8)/limits.SegmentBytes)
	if q.freesSpace() {
		return 2 * n
	}
	if light {
		return n + n/4
	}
	return n
}

func (q *Request) freesSpace() bool {
	return q.Op == wire.OpUnlink || q.Op == wire.OpRmdir || q.Op == wire.OpSetattr && q.Set&wire.SetSize != 0
}

func (q *Request) mayLeaveStray() bool {
	return q.Op == wire.OpUnlink || q.Op == wire.OpRmdir || q.Op == wire.OpRename || q.Op == wire.OpTmpfile
}

// maxPurgeBacklog limits the deleted files whose data is still to be removed. They cannot leave the
// cache, and a successor must read them all.
func (p *Pipeline) maxPurgeBacklog() int {
	return int(min(max(p.Cache.Limit()/8/cache.CapBytes(), 1000), 100_000))
}

// throttleReason says why q may not start; "" if it may.
func (p *Pipeline) throttleReason(q *Request) string {
	s, maxBacklog, eighths := q.Session, p.MaxBacklog(), uint64(mdlog.UpdateEighths)
	light := p.updates.Light(s.Updates) && !p.Log.Limits().SpaceLow
	if light {
		maxBacklog, eighths = maxBacklog+maxBacklog/4, mdlog.LightEighths
	}
	if q.freesSpace() {
		eighths = mdlog.DeleteEighths
	}
	switch {
	case p.backlog() > maxBacklog:
		return WaitBacklog
	case p.Log.Segments() > p.maxUntrimmed(q, light) || p.Log.OverBudget(eighths):
		return WaitUntrimmed
	case !light && q.mayLeaveStray() && p.PurgeBacklog() > p.maxPurgeBacklog():
		return WaitPurge
	case s.Done.Len() > sessions.Share(p.Cache.Limit(), p.Sessions.Len()) &&
		q.Tid > s.Done.Oldest() && s.OldestUnfinished():
		return WaitCompleted
	}
	return ""
}

// Throttles reports whether an update like q would have to wait.
func (p *Pipeline) Throttles(q *Request) bool { return p.throttleReason(q) != "" }

// throttled parks a new request if it would add to the journal and a limit is reached.
func (p *Pipeline) throttled(q *Request) bool {
	if !q.Op.Mutates() && !p.opensForWriting(q) {
		return false
	}
	reason := p.throttleReason(q)
	if reason == "" {
		p.chargeUpdate(q)
		return false
	}
	p.held.add(q)
	q.ParkLocked(reason)
	return true
}

func (p *Pipeline) chargeUpdate(q *Request) { p.updates.Charge(&q.Session.Updates, p.Env.Now, 1) }

// opensForWriting reports whether q journals a write range and leads to flushes. A client without a
// cap announces a file that it has open after a migration. If that waited, the file could be purged.
func (p *Pipeline) opensForWriting(q *Request) bool {
	if q.Op != wire.OpOpen || q.Want&caps.FileWr == 0 {
		return false
	}
	in := p.Cache.Inode(q.Ino)
	return in != nil && in.Caps.Get(q.Session.ID()) != nil
}

func (r Ref) throttled() bool {
	return r.Alive() && r.slot != 0 && slices.Contains(throttleReasons, r.Reason)
}

// ReleaseThrottled runs held updates as the limits allow, those of the lightest client first.
func (p *Pipeline) ReleaseThrottled() {
	if len(p.held.lanes) == 0 {
		return
	}
	if p.backlog() <= p.MaxBacklog() && p.Log.Segments() > p.Log.Limits().Segments {
		p.Log.ExpireSoon() // no new segment would prompt it
	}
	for range releaseBurst {
		l := p.nextLane()
		if l == nil {
			return
		}
		q := l.head()
		l.pop()
		p.chargeUpdate(q)
		q.Wake()
		p.Settle()
	}
	p.Env.StepSoon()
}

// nextLane returns the lane of the lightest client that may run an update, or nil.
func (p *Pipeline) nextLane() (next *lane) {
	p.held.prune()
	p.Env.Work(len(p.held.lanes))
	for _, l := range p.held.lanes {
		if next != nil && l.session.Updates.Compare(next.session.Updates) >= 0 {
			continue
		}
		if reason := p.throttleReason(l.head()); reason != "" {
			l.setReason(reason)
		} else {
			next = l
		}
	}
	return next
}

// Throttling gives one sentence for each cause of delays. Short waits are normal and left out.
func (p *Pipeline) Throttling() []string {
	out, waiting := []string{}, map[string]int{}
	for q := range p.held.all {
		if p.Env.Now-q.began >= AdmitWaitNs {
			waiting[q.Reason]++
		}
	}
	for _, reason := range throttleReasons {
		if n := waiting[reason]; n > 0 {
			out = append(out, fmt.Sprintf("%d updates wait because %s (%d KiB not durable, %d segments)",
				n, reason, p.backlog()>>10, p.Log.Segments()))
		}
	}
	if p.Env.Now < p.starvedUntil {
		out = append(out, "requests are delayed because "+p.CacheFullText())
	}
	return out
}

// CacheFullText says what fills the cache.
func (p *Pipeline) CacheFullText() string {
	text := fmt.Sprintf("the cache is full (%d of %d MiB, %d directories to write)",
		p.Cache.Used()>>20, p.Cache.Limit()>>20, len(p.Cache.DirtyDirs()))
	if p.Sessions.Len() == 0 {
		return text
	}
	s := slices.MaxFunc(p.Sessions.All(), func(a, b *sessions.Session) int { return a.Caps.Len() - b.Caps.Len() })
	return fmt.Sprintf("%s; %s holds %d of the %d caps", text, s.Mount(), s.Caps.Len(), p.Cache.NumCaps())
}
