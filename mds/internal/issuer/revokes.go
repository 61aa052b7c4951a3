package issuer

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Stage is how far a revoke has escalated (4.7).
type Stage int

// A revoke is repeated at half its deadline R. At R its client is evicted, unless it is silent and
// holds only what silence takes back: evicting that one would free nothing sooner.
const (
	Sent Stage = iota
	Repeated
	Overdue
)

func (s Stage) String() string { return [...]string{"asked", "asked twice", "silent"}[s] }

const reasonNoAnswer = "it did not answer a revoke in time"

// Revoke is an unanswered revoke of either a cap or a lease.
type Revoke struct {
	Session *sessions.Session
	Cap     *caps.Record
	Lease   *cache.Lease
	Since   int64
	renewed int64 // when its client first renewed after the deadline; 0: not yet
	// extensions counts the deadlines that it has got from extend.
	extensions int
}

// maxExtensions keeps a client from holding a file for ever with excuses.
const maxExtensions = 30

// needsFence reports whether silence cannot take back what is owed (K2).
func (v *Revoke) needsFence() bool { return v.Cap != nil && v.Cap.Owed()&writeCaps != 0 }

func (v *Revoke) redate(since int64) {
	v.Since = since
	if v.Lease != nil {
		v.Lease.RevokedAt = since
	} else {
		v.Cap.RevokedAt = since
	}
}

// Revokes makes every wait for a client end. Answered revokes are dropped when their turn comes.
type Revokes struct {
	*Deps
	caps    *Caps
	stages  [Overdue + 1][]Revoke // the first two by time
	blocked map[*caps.Record]blockedFlush
	index   map[Revoke]stagedRevoke // see find; nil after a change of the stages
}

type blockedFlush struct {
	pg      wire.PGID
	checked int64
	// progressed: the client has stored data since the deadline was set.
	progressed bool
}

func (r *Revokes) add(s Stage, v Revoke) {
	v.renewed = 0
	r.index = nil
	r.stages[s] = append(r.stages[s], v)
	r.checkAt(r.due(s, v))
}

func (r *Revokes) addCap(s *sessions.Session, rec *caps.Record) {
	v := Revoke{Session: s, Cap: rec, Since: rec.RevokedAt}
	if v.needsFence() {
		r.Sessions.Want(s)
	}
	if !s.Alive() || !s.MayCache() {
		r.add(Overdue, v)
		r.checkAt(r.Env.Now)
	}
	if s.Alive() {
		r.add(Sent, v)
	}
}

// skipToOverdue has the next tick settle the revokes of a session that caches nothing any more.
func (r *Revokes) skipToOverdue(s *sessions.Session) {
	for _, list := range r.stages[:Overdue] {
		r.Env.Work(len(list) / 8)
		for _, v := range list {
			if v.Session == s && v.Cap != nil && r.pending(v) {
				r.add(Overdue, v)
			}
		}
	}
	r.checkAt(r.Env.Now)
}

func (r *Revokes) answer(rec *caps.Record, seq uint32, retained caps.Bits) {
	rec.Answer(seq, retained)
	r.caps.Regions.returned(rec)
	if !rec.Revoking() {
		delete(r.blocked, rec)
	}
}

func (r *Revokes) deadlineNs() int64 { return r.Sessions.Times.Revoke }

func (r *Revokes) pending(v Revoke) bool {
	if v.Lease != nil {
		return !v.Lease.Dropped() && v.Lease.RevokedAt == v.Since
	}
	_, rec := r.caps.find(v.Session, wire.Ino(v.Cap.Ino))
	return rec == v.Cap && rec.Revoking() && rec.RevokedAt == v.Since
}

// Pending yields the unanswered revokes by stage.
func (r *Revokes) Pending(yield func(Stage, Revoke) bool) {
	for s, list := range r.stages {
		for _, v := range list {
			if r.pending(v) && !yield(Stage(s), v) {
				return
			}
		}
	}
}

// OnBusy records a client's report that the flush for a revoke makes progress, or waits for a PG.
func (r *Revokes) OnBusy(s *sessions.Session, m *wire.CapBusy) {
	if _, rec := r.caps.find(s, m.Ino); rec != nil && rec.Revoking() && rec.AskedTwice {
		r.blocked[rec] = blockedFlush{pg: m.PG, checked: r.Env.Now, progressed: m.Progressed}
		if !m.Progressed {
			s.NoteBlocked(primary(r.Env.OSDMap, m.PG), r.Env.Now)
		}
		r.checkAt(r.Env.Now + r.deadlineNs()/20)
		if r.Env.Active() && r.Log.End() == r.Log.Durable() {
			r.Updates.Submit(r.Updates.Begin()) // its lag can confirm that the OSDs do not answer
		}
	}
}

func (r *Revokes) checkAt(at int64) { r.Env.TickBy(&r.caps.timer, at) }

// due leaves out the time by which the rank is behind its clients' messages.
func (r *Revokes) due(s Stage, v Revoke) int64 {
	return v.Since + r.deadlineNs()*int64(s+1)/2 + r.Env.LagNs()
}

func (r *Revokes) tick() {
	r.index = nil
	r.escalate(Sent, r.repeat)
	r.pauseBlocked()
	r.escalate(Repeated, r.expire)
	r.Env.Work(len(r.stages[Overdue]))
	keep := r.stages[Overdue][:0]
	for _, v := range r.stages[Overdue] {
		if r.pending(v) && !r.endOverdue(&v) {
			keep = append(keep, v)
			r.checkAt(r.Env.Now + r.deadlineNs()/4)
		}
	}
	r.stages[Overdue] = keep
}

func (r *Revokes) escalate(s Stage, step func(Revoke)) {
	for turn := r.Env.Turn(); len(r.stages[s]) > 0 && turn.Next(); r.stages[s] = r.stages[s][1:] {
		if v := r.stages[s][0]; r.pending(v) {
			if r.due(s, v) > r.Env.Now {
				r.checkAt(r.due(s, v))
				return
			}
			step(v)
		}
	}
}

// repeat sends a revoke again with the same seq.
func (r *Revokes) repeat(v Revoke) {
	r.add(Repeated, v)
	switch {
	case !v.Session.Alive():
	case v.Lease != nil:
		r.caps.Leases.sendRevoke(v.Lease)
	default:
		m := r.caps.message(v.Session, r.Cache.Inode(wire.Ino(v.Cap.Ino)), v.Cap, wire.CapRevoke, true)
		v.Cap.AskedTwice = true
		r.caps.stats.Repeats++
		r.Sessions.Send(v.Session, 0, 0, m)
	}
}

// pauseBlocked stops the clock of a revoke while the PG that its flush needs is inactive. The client
// cannot answer, and evicting it would help nobody. This is checked 20 times per deadline.
func (r *Revokes) pauseBlocked() {
	if len(r.blocked) == 0 {
		return
	}
	for i := range r.stages[Repeated] {
		v := &r.stages[Repeated][i]
		if b, ok := r.blocked[v.Cap]; ok && r.pending(*v) {
			if inactive(r.Env.OSDMap, b.pg) {
				v.redate(v.Since + r.Env.Now - b.checked)
			}
			b.checked = r.Env.Now
			r.blocked[v.Cap] = b
			r.checkAt(r.Env.Now + r.deadlineNs()/20)
		}
	}
	slices.SortStableFunc(r.stages[Repeated], func(a, b Revoke) int { return cmp.Compare(a.Since, b.Since) })
}

func primary(m *clustermap.OSDMap, id wire.PGID) wire.OSDID {
	if m != nil {
		if pg, ok := m.PGs[id]; ok {
			return pg.Primary
		}
	}
	return wire.NoOSD
}

func inactive(m *clustermap.OSDMap, id wire.PGID) bool {
	if m == nil {
		return false
	}
	pg, ok := m.PGs[id]
	return ok && (pg.Primary == wire.NoOSD || len(pg.InSync) < m.Pools[id.Pool].MinSize || m.Closed(id))
}

func (r *Revokes) expire(v Revoke) {
	if r.restart(v) || r.extend(v) {
		return
	}
	if v.needsFence() || v.Session.LastRenew > v.Since {
		r.Sessions.Evict(v.Session, reasonNoAnswer)
	}
	r.add(Overdue, v)
}

// extend sets a new deadline for a client that still renews its session, and has reported progress or
// that an OSD does not answer it. Any revoke may wait for that OSD, behind a lock of the kernel.
func (r *Revokes) extend(v Revoke) bool {
	excused := r.blocked[v.Cap].progressed || v.Session.Blocked().At >= v.Since
	if !excused || v.Session.State() != sessions.Open || v.extensions == maxExtensions {
		return false
	}
	delete(r.blocked, v.Cap)
	v.extensions++
	v.redate(r.Env.Now)
	r.add(Sent, v)
	return true
}

// restart sets a new deadline if the journal lagged during the old one. The revoke may still be queued
// behind a reply that waits for the journal, and the client's flush needs the same OSDs. A client
// that does not renew its session gets no extension. Its answer may also be in its backlog, or the
// revoke may have waited for the rank's lease.
func (r *Revokes) restart(v Revoke) bool {
	if v.Session.State() != sessions.Open || !v.Session.Backlogged && !r.Log.Lagged(v.Since) && r.Env.MutedAt < v.Since {
		return false
	}
	v.redate(r.Env.Now)
	r.add(Sent, v)
	return true
}

// endOverdue reports whether v is settled, usually by its client's silence (K2), or restarted.
func (r *Revokes) endOverdue(v *Revoke) bool {
	s, now := v.Session, r.Env.Now
	if v.renewed == 0 && s.LastRenew > v.Since+r.deadlineNs() {
		v.renewed = s.LastRenew
	}
	switch {
	case now > v.Since && (r.restart(*v) || r.extend(*v)):
		return true
	case v.renewed != 0 && s.State() == sessions.Open: // its answer may be right behind the renewal
		if r.Env.ReadUpTo() >= v.renewed+r.deadlineNs()/2 {
			r.Sessions.Evict(s, reasonNoAnswer)
		}
	case v.needsFence() && r.Env.ReadUpTo() >= v.Since+r.deadlineNs(): // the revoke was widened since
		r.Sessions.Evict(s, reasonNoAnswer)
	case v.needsFence():
		r.Sessions.Want(s)
	}
	if s.MayCache() {
		return false
	}
	if v.Lease != nil {
		r.caps.Leases.Drop(v.Lease)
		return true
	}
	in := r.Cache.Inode(wire.Ino(v.Cap.Ino))
	reads := v.Cap.Owed() & lateReadCaps(s, in)
	if reads != 0 {
		r.Sessions.Want(s)
	}
	r.caps.seize(s, v.Cap, v.Cap.Owed()&^(writeCaps|reads))
	r.caps.changed(in)
	return !v.Cap.Revoking()
}

// lateReadCaps returns the caps on in under which a silent client may have sent a read that it would still
// believe. Such a read takes a removed object for a hole, so only a fence ends those caps (AO).
func lateReadCaps(s *sessions.Session, in *cache.Inode) caps.Bits {
	switch {
	case s.Features&wire.ClientRepeatsReads != 0 || s.State() == sessions.Dead:
		return 0
	case in.IsDir():
		return caps.FileCache // the read delegation stands for Fr on the files
	}
	return caps.FileRd
}
