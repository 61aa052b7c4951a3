package recovery

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// A client learns the new id of each declared cap from a grant. That costs both sides more than the
// rest of the recovery, and an idle cap can do without it for a while: any revoke or reply carries
// the id too. So beyond a first batch, those grants follow in the background. Until a message has
// named a cap, its Seq is 0.

const regrantIntervalNs = 10e6

type regrants struct {
	idle  int // caps declared so far
	queue []*caps.Record
	timer timer.Timer
}

// mayDefer reports whether c is an idle cap on a file, beyond the first batch. The initial lock
// states allow such a cap, so they need no evaluation either.
func (r *Recovery) mayDefer(in *cache.Inode, c wire.ReconnectCap) bool {
	if c.Issued&^issuer.IdleCaps != 0 || c.Wanted != 0 || c.Writer || c.Region != nil || in.IsDir() || in.IsStray() {
		return false
	}
	r.regrants.idle++
	return r.regrants.idle > r.GrantBatch
}

func (r *Recovery) deferGrant(rec *caps.Record) {
	rec.Seq, rec.IssueSeq = 0, 0
	r.regrants.queue = append(r.regrants.queue, rec)
}

// regrantBatch sends the next batch if it is due.
func (r *Recovery) regrantBatch() {
	q := &r.regrants
	if len(q.queue) == 0 || !r.Env.Active() {
		return
	}
	if q.timer.Due(r.Env.Now) {
		n := min(r.GrantBatch, len(q.queue))
		for _, rec := range q.queue[:n] {
			r.regrant(r.Sessions.Get(rec.Client), wire.Ino(rec.Ino))
		}
		q.queue = q.queue[n:]
		r.Env.Timers.Stop(&q.timer)
	}
	if len(q.queue) > 0 {
		r.Env.Timers.Advance(&q.timer, r.Env.Now+regrantIntervalNs)
	} else {
		q.queue = nil
	}
}

// regrant sends the grant of a cap if it is still owed.
func (r *Recovery) regrant(s *sessions.Session, ino wire.Ino) {
	in := r.Cache.Inode(ino)
	if in == nil || !s.Alive() || reconnecting(s) {
		return
	}
	if rec := in.Caps.Get(s.ID()); rec != nil && rec.Seq == 0 && rec.Issued != 0 {
		rec.Show(0)
		r.Caps.Send(s, in, rec, wire.CapGrantOp, 0)
	}
}
