package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/wire"
)

// Output: what leaves waits for the journal, and for nothing else (rules ES, ES3, ES4, N1).

// initOutput connects the components that hold effects back to the effects of a step.
func (r *Rank) initOutput() {
	r.peers = output.NewPeers(&r.log, func(to wire.Rank, m wire.Message) {
		r.eff.Peers = append(r.eff.Peers, PeerSend{to, m})
	})
	r.store = objio.New(&r.log, r.cfg.Barrier, func(op objio.Op) {
		r.eff.Objects = append(r.eff.Objects, ObjectOp{Token: op.Token, Obj: op.Obj, Ops: op.Ops, FullTry: true, Barrier: op.Barrier,
			Keep: op.Keep, Snap: op.Snap, Other: op.Other})
	})
}

// releaseOutput lets out what waited for the journal.
func (r *Rank) releaseOutput() {
	r.sessions.Release()
	r.peers.Release()
	r.sessions.SendSafe()
	r.store.Release()
}

// awaited reports whether an effect waits for the journal.
func (r *Rank) awaited() bool {
	return r.sessions.Waiting() || r.peers.Waiting() || r.store.Waiting() || !r.env.Active()
}
