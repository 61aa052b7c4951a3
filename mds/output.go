package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Output: what leaves waits for the journal, and for nothing else (rules ES, ES3, ES4, N1).

// initOutput connects the components that hold effects back to the effects of a step.
func (r *Rank) initOutput() {
	out := output.NewClients(r.journalUnless(FaultNoStamps), r.cfg.SafeRideNs, func(s *sessions.Session, m output.Message) {
		r.eff.Sends = append(r.eff.Sends, Send{SessionKey(s.ID()), m.Tid, m.Body})
	})
	r.sessions = sessions.NewTable(sessions.Times{Validity: r.cfg.ValidityNs, Revoke: r.cfg.RevokeNs, Grace: r.cfg.GraceNs}, out)
	r.peers = output.NewPeers(r.journalUnless(FaultPeerUnstamp), func(to wire.Rank, m wire.Message) {
		r.eff.Peers = append(r.eff.Peers, PeerSend{to, m})
	})
	r.store = objio.New(&r.log, r.cfg.Barrier, func(op objio.Op) {
		if r.fault(FaultNoBarrier) {
			op.Barrier = 0
		}
		r.eff.Objects = append(r.eff.Objects, ObjectOp{Token: op.Token, Obj: op.Obj, Ops: op.Ops, FullTry: true, Barrier: op.Barrier})
	})
}

// ackFlush tells a client that a flush which needs no entry is safe.
func (r *Rank) ackFlush(s *sessions.Session, tid wire.Tid) {
	r.sessions.NoteUnsafe(s, tid, r.log.Durable())
	r.sessions.AdvanceSafe(r.env.Now)
}

// releaseOutput lets out what waited for the journal.
func (r *Rank) releaseOutput() {
	r.sessions.Release()
	r.peers.Release()
	r.sessions.AdvanceSafe(r.env.Now)
	r.store.Release()
}
