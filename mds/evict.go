package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/wire"
)

// The ladder (4.7): ask, ask again at R/2, at R evict. A wait for a client so always ends,
// and the wait has a name: the ask.

// ask is one REVOKE or LeaseRevoke that is not answered yet.
type ask struct {
	rec   *caps.Record
	lease *cache.Lease
}

// revokeHost implements sessions.RevokeHost.
type revokeHost struct{ *Rank }

func (r revokeHost) Pending(a ask, since int64) bool {
	if a.lease != nil {
		return !a.lease.Dropped() && a.lease.RevokedAt == since
	}
	in := r.cache.Inode(wire.Ino(a.rec.Ino))
	return a.rec.Revoking() && a.rec.RevokedAt == since && in != nil && in.Caps.Get(a.rec.Client) == a.rec
}

func (a *ask) client() uint64 {
	if a.lease != nil {
		return lessee(a.lease).ID()
	}
	return a.rec.Client
}

func (r revokeHost) Evict(a ask) {
	r.evict(r.sessions.Find(a.client()), "it did not answer a revoke in time")
}
func (r revokeHost) JournalLagged(since int64) bool { return r.log.Lagged(since, r.env.Now) }

func (r revokeHost) Redate(a ask, since int64) {
	if a.lease != nil {
		a.lease.RevokedAt = since
	} else {
		a.rec.RevokedAt = since
	}
}

func (r revokeHost) Holder(a ask) sessions.Holder {
	s := r.sessions.Find(a.client())
	if s == nil {
		return sessions.Holder{}
	}
	return sessions.Holder{Known: true, Open: s.State() == sessions.Open, Evicted: s.State() == sessions.Evicting || s.State() == sessions.Dead,
		LastRenew: s.LastRenew, NeedsFence: a.rec != nil && a.rec.Owed()&caps.AnyWrite != 0}
}

func (r revokeHost) Seize(a ask) bool {
	if a.lease != nil {
		r.dropLease(a.lease)
		return true
	}
	a.rec.Seize(a.rec.Owed() &^ (caps.AnyWrite | caps.FileAppend))
	r.engine.Changed(r.cache.Inode(wire.Ino(a.rec.Ino)))
	return !a.rec.Revoking()
}

func (r revokeHost) Repeat(a ask) {
	s := r.sessions.Get(a.client())
	if s == nil || !s.Alive() {
		return
	}
	if a.lease != nil {
		r.sendAsk(a.lease)
		return
	}
	a.rec.AskedTwice = true
	in := r.cache.Inode(wire.Ino(a.rec.Ino))
	r.sendCap(s, in, a.rec, wire.CapRevoke, 0, true) // same seq: it is the same question
}

func (r revokeHost) PGInactive(pg wire.PGID) bool {
	if r.osdmap == nil {
		return false
	}
	cfg, ok := r.osdmap.PGs[pg]
	pool := r.osdmap.Pools[pg.Pool]
	return ok && (cfg.Primary == wire.NoOSD || len(cfg.InSync) < pool.MinSize)
}

// evict starts the fence of a session. From now on nothing it says counts; what it holds
// goes in evicted, when the fence is complete.
func (r *Rank) evict(s *sessions.Session, why string) {
	if s.State() == sessions.Evicting || s.State() == sessions.Dead || s.State() == sessions.Closing {
		return
	}
	s.SetEvictReason(why)
	live(s).mute = s.State() == sessions.Reconnecting && !live(s).last
	r.counts.Evictions++
	r.trace.Add(0, s, trace.Event{Kind: "evict", What: why})
	r.logf(LogWarn, "session %v (%s): evicted: %s", s.Instance, s.Host, why)
	r.sessions.Send(s, 0, 0, &wire.Evicted{Reason: why})
	s.SetState(sessions.Evicting)
	for rec := s.Caps.First(); rec != nil; rec = rec.Next() {
		rec.Stale = true
	}
	r.killRequests(s)
	r.eff.Blocklist = append(r.eff.Blocklist, BlocklistAsk{s.Instance, why})
	r.eff.Hangup = append(r.eff.Hangup, SessionKey(s.ID()))
}

// onBlocklisted is the fence's completion at the monitors: everything given from now on
// carries the barrier; then the end of the session is made durable, then its hold ends.
func (r *Rank) onBlocklisted(inst wire.Instance, e wire.Epoch) {
	r.store.RaiseBarrier(e)
	s := r.sessions.Get(inst.Nonce)
	if s == nil || s.State() != sessions.Evicting || s.Instance != inst {
		return
	}
	// What has no barrier of its own is given behind this: file locks (K1).
	for _, o := range r.sessions.All() {
		if o.Alive() {
			r.sessions.Send(o, 0, 0, &wire.RenewAck{Barrier: r.store.Barrier()})
		}
	}
	if caches(s) {
		// Its close is journaled when its kernel has forgotten what it cached (layGhosts): until
		// then a successor must know that somebody may still look at it. It will not believe
		// what the session says it holds: the fence is older than its maps.
		r.evicted(s, 0)
		return
	}
	pos := r.submitClose(s)
	r.log.WhenDurable(pos, func() { r.evicted(s, pos) })
}

// fenced are the bits that the fence takes back: writes, and reads from the OSDs.
const fenced = caps.AnyWrite | caps.FileAppend | caps.FileRd | caps.FileLazy

// caches reports whether s has something that its kernel may show without asking anybody.
func caches(s *sessions.Session) bool {
	if s.Leases.Len() > 0 || live(s).mute {
		return true
	}
	for rec := s.Caps.First(); rec != nil; rec = rec.Next() {
		if rec.Issued&^(fenced|caps.Pin) != 0 {
			return true
		}
	}
	return false
}

// evicted frees what the fence covers: w, b, x and file locks at once, c, s and leases only
// when the client's own kernel has forgotten them (K2).
func (r *Rank) evicted(s *sessions.Session, pos journal.Pos) {
	if s.State() == sessions.Dead {
		return
	}
	s.SetState(sessions.Dead)
	r.removeSession(s)
	r.dropFileLocks(s, pos)
	for rec := s.Caps.First(); rec != nil; {
		next := rec.Next()
		in := r.cache.Inode(wire.Ino(rec.Ino))
		r.recoverRange(in, s)
		rec.Seize(fenced)
		rec.Wanted = 0
		if rec.Issued&^caps.Pin == 0 {
			r.dropCap(in, s, rec)
		} else {
			r.engine.Changed(in)
		}
		rec = next
	}
	if s.Caps.Len() == 0 && s.Leases.Len() == 0 && !live(s).mute {
		return
	}
	r.sessions.SetFenced(append(r.sessions.Fenced(), s))
}

// layGhosts drops what evicted sessions cached once they have been silent long enough.
func (r *Rank) layGhosts() (next int64) {
	r.sessions.SetFenced(slices.DeleteFunc(r.sessions.Fenced(), func(s *sessions.Session) bool {
		due := s.LastRenew + r.sessions.Times.Silence()
		if live(s).mute {
			due = max(due, r.silentUntil)
		}
		if r.env.Now < due {
			next = timer.Earliest(next, due)
			return false
		}
		r.dropAll(s)
		r.submitClose(s)
		return true
	}))
	return next
}

// dropAll ends every cap and lease of a session without asking.
func (r *Rank) dropAll(s *sessions.Session) {
	for s.Leases.First() != nil {
		r.dropLease(s.Leases.First())
	}
	for rec := s.Caps.First(); rec != nil; rec = s.Caps.First() {
		r.dropCap(r.cache.Inode(wire.Ino(rec.Ino)), s, rec)
	}
}

// dropCap removes one record.
func (r *Rank) dropCap(in *cache.Inode, s *sessions.Session, rec *caps.Record) {
	r.loseCap(in, s, rec)
	r.engine.Changed(in)
	r.capsGone(in)
}

// loseCap is dropCap for an inode that leaves the cache: its locks do not matter any more.
func (r *Rank) loseCap(in *cache.Inode, s *sessions.Session, rec *caps.Record) {
	r.revokes.Unblock(ask{rec: rec})
	s.Caps.Remove(rec)
	r.cache.RemoveCap(in, rec.Client)
	r.wakeOpens(in) // some may be of requests that died with the session
}
