package mds

import (
	"github.com/capstan-fs/capstan/journal"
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
	r.store = objio.New(durability{r}, r.cfg.Barrier, func(op objio.Op) {
		if r.fault(FaultNoBarrier) {
			op.Barrier = 0
		}
		r.eff.Objects = append(r.eff.Objects, ObjectOp{Token: op.Token, Obj: op.Obj, Ops: op.Ops, FullTry: true, Barrier: op.Barrier})
	})
}

type durability struct{ r *Rank }

func (d durability) Durable() journal.Pos { return d.r.durablePos }

// Accepts implements output.Session.
func (s *session) Accepts(m wire.Message) bool {
	return s.state != sessDead && (s.state != sessEvicting || m.WireType() == wire.TEvicted)
}

// Unblocked implements output.Session.
func (s *session) Unblocked() bool { return s.state == sessOpen && len(s.parked) == 0 }

// ackFlush tells a client that a flush which needs no entry is safe.
func (r *Rank) ackFlush(s *session, tid wire.Tid) {
	r.out.NoteUnsafe(s, tid, r.durablePos)
	r.out.AdvanceSafe(r.now)
}

// after is a continuation that waits for a position.
type after struct {
	pos journal.Pos
	fn  func()
}

// whenDurable runs fn in the step in which the journal is durable up to pos, at once when it is.
func (r *Rank) whenDurable(pos journal.Pos, fn func()) {
	if pos <= r.durablePos {
		fn()
		return
	}
	r.afters = append(r.afters, after{pos, fn})
}

// runAfters runs the continuations that the journal has caught up with, in order of asking.
func (r *Rank) runAfters() {
	for i := 0; i < len(r.afters); {
		if r.afters[i].pos > r.durablePos {
			i++
			continue
		}
		fn := r.afters[i].fn
		r.afters = append(r.afters[:i], r.afters[i+1:]...)
		fn() // may append
	}
}

// onJournalDone moves the durable position and lets out what waited for it.
func (r *Rank) onJournalDone(ev *Event) {
	d := r.jw.Done(ev.Off)
	if d <= r.durablePos {
		return
	}
	r.watchJournal()
	r.durablePos = d
	r.out.Release()
	r.peers.Release()
	r.out.AdvanceSafe(r.now)
	r.store.Release()
	r.runAfters()
	if r.expire.stopped != nil {
		// A rank with nothing dirty has no flush whose end would look: its last segment's head
		// being durable is all that a clean stop waits for.
		r.expire.due = true
	}
}
