package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// installCap gives a declared cap a new id, and reports whether it was new and acceptable.
func (r *Recovery) installCap(s *sessions.Session, in *cache.Inode, c wire.ReconnectCap,
	add func(*cache.Inode, *sessions.Session) *caps.Record) bool {
	if in.Caps.Get(s.ID()) != nil {
		return false
	}
	rec, issued := add(in, s), c.Issued&issuer.Issuable(in)|caps.Pin
	if issuer.RangeEnd(in, s) == 0 {
		issued &^= caps.AnyWrite | caps.FileAppend // Fw is never issued before its range is durable
	}
	issuer.Assume(rec, issued)
	issuer.SuspectMapping(s, in, rec)
	in.NoteCap(rec)
	r.Env.Work(len(in.Caps.Sample()) / 8)
	if err := in.Caps.Exclusive(); err != nil {
		// One of two clients is wrong. The fence stops its writes, and the quiet period its cache.
		r.Env.Errorf("session %v claims %v: %v", s.Instance, issued, err)
		rec.Seize(caps.FileMask)
		r.Sessions.Distrust(s, "what it says it holds others hold")
		return false
	}
	rec.Writer = c.Writer
	rec.Wanted = c.Wanted & issuer.Issuable(in)
	if !r.Access.MayWrite(s, in) {
		rec.Wanted &^= confine.WriteCaps
	}
	in.NoteCap(rec)
	r.Caps.Regions.Restore(rec, c.Region)
	if issued&(caps.FileWr|caps.FileBuffer) != 0 {
		rec.MaxSize = issuer.RangeEnd(in, s)
	}
	return true
}

// rejoin is a job, during which the messages of clients wait.
func (r *Recovery) rejoin() {
	r.window.rejoining = true
	choose := func(in *cache.Inode) {
		if !in.Dropped() {
			r.chooseLockState(in)
		}
	}
	r.Env.Do(env.Each(r.window.reclaimed, choose, r.announceCaps))
}

// announceCaps sends the new ids of the caps that were not deferred.
func (r *Recovery) announceCaps() {
	// A lock may be in excl for a client that was alone when it reconnected. It must move on before
	// caps are sent and requests run, which may happen within this step.
	r.Caps.Engine.Settle()
	all := slices.Clone(r.Sessions.All())
	announced := waits.Countdown(len(all), r.confirmSessions)
	for _, s := range all {
		r.Sessions.EachCap(s, func(rec *caps.Record) {
			if rec.Seq != 0 && reconnecting(s) {
				r.Caps.Send(s, r.Cache.Inode(wire.Ino(rec.Ino)), rec, wire.CapGrantOp, 0)
			}
		})
		r.Sessions.Then(s, announced)
	}
}

// confirmSessions tells the clients that they have rejoined. Their messages still wait, until no
// cached file can show the size that a dead writer has left.
func (r *Recovery) confirmSessions() {
	for _, s := range r.Sessions.All() {
		if !reconnecting(s) {
			continue
		}
		r.Sessions.Reconnected(s)
		r.Sessions.Send(s, 0, 0, r.reconnected(true))
		r.Env.Work(len(r.clients[s].exported))
		for _, x := range r.clients[s].exported {
			r.Caps.Redirect(s, x.ino, x.to, 0)
		}
	}
	r.Caps.Sizes.Check(r.endRejoin)
}

func (r *Recovery) endRejoin() {
	r.window = window{}
	r.Caps.Sizes.WhenIdle(func() {
		if r.Env.State == clustermap.RankReconnect {
			r.Host.Enter(clustermap.RankClientReplay)
			r.Continue()
		}
	})
	r.drainInbox()
}

// chooseLockState fits ifile to the declared caps (5.7): a writer that is alone becomes the loner,
// one with company means mix, and none means sync. That undoes any move of the lock for the clients
// that reconnected first. Whatever the state does not allow is then revoked.
func (r *Recovery) chooseLockState(in *cache.Inode) {
	var writer uint64
	users := 0
	for _, rec := range in.Caps.Sample() {
		if rec.Issued&caps.FileMask != 0 {
			users++
		}
		if rec.Issued&caps.FileMask&caps.AnyWrite != 0 {
			writer = rec.Client
		}
	}
	l := &in.Lock[cache.LockFile]
	set := func(name string, loner uint64) {
		state, _ := locker.IFile.Table().State(name)
		in.Caps.SetLoner(loner, r.Env.Now)
		r.Caps.Engine.Set(l, state)
	}
	switch {
	case writer != 0 && users == 1:
		set("excl", writer)
	case writer != 0:
		set("mix", 0)
	case in.IsReg() && l.State() != "sync" && !in.Busy() && len(l.Owners()) == 0:
		set("sync", 0)
	}
	r.Caps.Refresh(in)
}

func (c *client) misses(ino wire.Ino) bool {
	if c == nil {
		return false
	}
	_, missing := c.missing[ino]
	return missing
}

// Recreated installs the cap that s has declared on an inode which its replayed request has made.
func (r *Recovery) Recreated(s *sessions.Session, in *cache.Inode) {
	c := r.clients[s]
	if !c.misses(in.Ino()) {
		return
	}
	declared := c.missing[in.Ino()]
	delete(c.missing, in.Ino())
	issuer.InitRange(in, s, declared.Issued&caps.FileWr) // as in the lost entry
	if r.installCap(s, in, declared, r.Caps.Ensure) {
		r.chooseLockState(in)
	}
	r.Caps.Send(s, in, in.Caps.Get(s.ID()), wire.CapGrantOp, 0)
}
