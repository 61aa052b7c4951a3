package mds

import (
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initSessions() {
	out := output.NewClients(&r.log, r.cfg.SafeRideNs, func(s *sessions.Session, m output.Message) {
		r.eff.Sends = append(r.eff.Sends, Send{SessionKey(s.ID()), m.Tid, m.Body})
	})
	r.sessions = sessions.NewTable(out, sessions.Deps{Env: &r.env, Log: &r.log, Updates: r.updates, Store: r.store,
		Trace: &r.trace, Host: sessionHost{r}, FormerLeaseEnd: r.cfg.QuietUntil,
		Times: sessions.Times{Validity: r.cfg.ValidityNs, Revoke: r.cfg.RevokeNs, Grace: r.cfg.GraceNs}})
}

// receive takes a client's message, which may have to wait for recovery.
func (r *Rank) receive(ev *Event) {
	if id := uint64(ev.Session); r.recovery.Defers(id) {
		early := *ev
		r.recovery.Defer(id, ev.Msg, func() { r.fromClient(&early) })
	} else {
		r.fromClient(ev)
	}
}

// fromClient passes a client's message to its component.
func (r *Rank) fromClient(ev *Event) {
	id := uint64(ev.Session)
	s := r.sessions.Get(id)
	if s != nil {
		r.sessions.Heard(s)
	}
	if s != nil && s.Backlogged && keepsOrder(ev.Msg) {
		held := *ev
		r.delegate.Hold(s, ev.Msg, func() { r.fromClient(&held) })
		return
	}
	r.guard.Identify(s, ev.Identity)
	switch m := ev.Msg.(type) {
	case *wire.SessionOpen:
		r.recovery.OnOpen(sessions.OpenRequest{SessionOpen: m, ID: id, Tid: ev.Tid, Identity: ev.Identity})
	case *wire.SessionResume:
		r.watches.Forget(id)
		r.sessions.Resume(id, m)
	case *wire.Reconnect:
		r.watches.Forget(id)
		r.recovery.OnReconnect(id, ev.Tid, m)
	case *wire.Request:
		if m.Op == wire.OpUnlinkUnused {
			m.Op = wire.OpUnlink
		}
		m.Tid = wire.Tid(ev.Tid)
		switch {
		case s == nil || s.Ending():
			r.sessions.NoSession(id, ev.Tid)
		case r.env.Active():
			r.requests.Receive(s, m)
		default:
			r.recovery.Hold(s, m)
		}
	default:
		if s == nil {
			r.sessions.NoSession(id, 0)
		} else if !s.Ending() {
			r.fromSession(s, ev)
		}
	}
}

func (r *Rank) fromSession(s *sessions.Session, ev *Event) {
	switch m := ev.Msg.(type) {
	case *wire.Renew:
		r.sessions.Renew(s, m)
		if m.Losses != nil {
			r.losses.Reported(s.Mount(), m.Losses.List)
		}
	case *wire.SessionClose:
		r.sessions.Close(s, ev.Tid)
	case *wire.CapUpdate:
		r.requests.AccountUpdate(m)
		r.caps.OnUpdate(s, m)
	case *wire.CapRelease:
		r.caps.OnRelease(s, m)
	case *wire.LoanReturn:
		r.caps.Publication.OnReturn(s, m)
	case *wire.WatchUpdate:
		r.watches.OnUpdate(s, m)
	case *wire.QuotaRelease:
		r.quotas.OnRelease(s, m)
	case *wire.UsageReport:
		r.onUsageReport(s, m)
	case *wire.AwaitingSafe:
		r.log.Hurry()
	case *wire.CapBusy:
		r.caps.Revokes.OnBusy(s, m)
	case *wire.LeaseAck:
		r.leases.OnAck(s, m)
	case *wire.ChangeApplied:
		r.requests.OnChangeApplied(s, m.Tid)
	case *wire.LockProbeAck:
		r.locks.OnProbeAck(s, m.Seq)
	case *wire.LocksReturn:
		r.locks.OnReturn(s, m)
	case *wire.LockCancel:
		r.recovery.CancelLock(s, m.Tid)
		r.locks.Cancel(s, m.Tid)
	case *wire.LocksComing:
		r.locks.OnIncoming(s, m)
	default:
		r.env.Warnf("session %v: unexpected %v", s.Instance, m.WireType())
	}
}

// sessionHost implements sessions.Host.
type sessionHost struct{ *Rank }

func (r sessionHost) Hangup(id uint64) { r.eff.Hangup = append(r.eff.Hangup, SessionKey(id)) }

func (r sessionHost) Identify(s *sessions.Session, key *wire.Identity) { r.guard.Identify(s, key) }

func (r sessionHost) Refuse(id, tid uint64, m wire.Message) {
	r.eff.Sends = append(r.eff.Sends, Send{SessionKey(id), tid, m})
}

func (r sessionHost) Blocklist(instance wire.Instance, why string) {
	r.eff.Blocklist = append(r.eff.Blocklist, BlocklistAsk{instance, why})
}

func (r sessionHost) Greeting(s *sessions.Session) (*wire.SessionOpened, journal.Pos) {
	root, stamp := r.caps.RootStat(s)
	return &wire.SessionOpened{RankInstance: r.cfg.Instance, RootStat: *root,
		LayoutPool: r.cfg.DataPool, ObjectSize: r.cfg.ObjectSize}, stamp
}

func (r sessionHost) QuietEnded() {
	r.caps.RefreshAll()
	r.replicas.FragStats.QuietEnded()
}

func (r sessionHost) BurnedInos() sessions.InoRange {
	first, end := r.inos.BurnedRange()
	return sessions.InoRange{Next: max(first, wire.FirstFreeIno), End: end}
}

func (r sessionHost) Released(ino wire.Ino) {
	if in := r.cache.Inode(ino); in != nil {
		r.strays.Consider(in)
	}
}
