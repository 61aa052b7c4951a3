package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/wire"
)

// Output: what leaves waits for the journal, and for nothing else (rules ES, ES3, ES4, N1).

// initOutput connects the components that hold effects back to the effects of a step.
func (r *Rank) initOutput() {
	r.out = output.NewClients(r.journalUnless(FaultNoStamps), r.cfg.SafeRideNs, func(s *session, m output.Message) {
		r.eff.Sends = append(r.eff.Sends, Send{s.key, m.Tid, m.Body})
	})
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

// Accepts implements output.Session.
func (s *session) Accepts(m wire.Message) bool {
	return s.state != sessDead && (s.state != sessEvicting || m.WireType() == wire.TEvicted)
}

// Unblocked implements output.Session.
func (s *session) Unblocked() bool { return s.state == sessOpen && len(s.parked) == 0 }

// ackFlush tells a client that a flush which needs no entry is safe.
func (r *Rank) ackFlush(s *session, tid wire.Tid) {
	r.out.NoteUnsafe(s, tid, r.log.Durable())
	r.out.AdvanceSafe(r.now)
}

// releaseOutput lets out what waited for the journal.
func (r *Rank) releaseOutput() {
	r.out.Release()
	r.peers.Release()
	r.out.AdvanceSafe(r.now)
	r.store.Release()
}
