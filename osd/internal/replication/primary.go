// Package replication carries log entries from a PG's primary to its replicas, and their
// acknowledgements back (§4).
//
//	Primary ── Repl ──▶ Replica ──▶ store
//	        ◀─ ReplAck ─         ◀─ durable
package replication

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// Limits of one Repl message.
const (
	maxEntries = 64
	maxBytes   = 8 << 20
)

// Primary sends entries and counts acknowledgements.
type Primary struct {
	// awaits reports whether a commit needs a peer's acknowledgement (R4). A seeded bug replaces it.
	awaits func(*acting.Peer) bool

	env   *env.Env
	set   *acting.Set
	log   *pglog.Log
	flows []flow // by peer

	restingAt wire.Version // where the log ended at the last call of AnnounceCommitted
}

type flow struct {
	owes     bool // the peer has entries to acknowledge
	resentAt int64

	announced   wire.Version // see AnnounceCommitted
	announcedAt int64
}

// NewPrimary returns the sending side of a PG.
func NewPrimary(e *env.Env, set *acting.Set, log *pglog.Log) *Primary {
	return &Primary{env: e, set: set, log: log, awaits: set.Counts}
}

// NewInterval is called after the set has adopted one.
func (p *Primary) NewInterval() { p.flows = make([]flow, len(p.set.Peers)) }

// Flush sends each replica the entries that it has not been sent.
func (p *Primary) Flush() {
	for _, q := range p.set.Peers {
		for q.Confirmed && (p.set.Active || q.Learner) && q.Sent.Less(p.log.Last()) {
			p.sendEntries(q)
		}
	}
}

func (p *Primary) header(q *acting.Peer) *wire.Repl {
	q.SentAt = p.env.Now
	return &wire.Repl{PG: p.set.PG, Interval: p.set.Interval, Epoch: p.env.Map.Epoch, Prev: q.Sent,
		Committed: p.log.Committed(), Sent: p.env.Now}
}

func (p *Primary) sendEntries(q *acting.Peer) {
	// A resend must not restart repl_grace, or a member that never acknowledges would stay.
	f, owes := &p.flows[q.Index], q.Acked.Less(p.log.Last())
	if owes && !f.owes {
		q.ProgressAt = p.env.Now
	}
	f.owes = owes
	m := p.header(q)
	var data [][]byte
	size, crc, summed := 0, uint32(0), true
	for _, e := range p.log.After(q.Sent) {
		if len(m.Entries) == maxEntries || size >= maxBytes || beginsMessage(e, size) {
			break
		}
		if e.NoMuts && !q.Learner && e.Changes() {
			must.Holdf(false, "%v: entry %v for osd.%d has no transaction any more", p.set, e.Version, q.ID)
		}
		for k := range e.Muts {
			if d := e.Muts[k].Data; len(d) > 0 {
				data = append(data, d)
				size += len(d)
				if summed {
					crc, summed = sumOf(crc, &e.Muts[k])
				}
			}
		}
		m.Entries = append(m.Entries, wire.ReplEntry{Rec: e.Rec, Muts: e.Muts, NoMuts: e.NoMuts})
		e.SentTo.Add(q.ID, q.Instance)
		q.Sent = e.Version
	}
	p.env.Stats.Repls++
	if summed && len(data) > 0 {
		p.env.Out.SendSummed(q.ID, m, crc, data...)
	} else {
		p.env.Out.Send(q.ID, m, data...)
	}
}

// ProbeIfLate sends a late replica a message without entries. The entries are resent only if it
// reports a gap: most late replicas wait for their disk, and a resend would delay them further.
func (p *Primary) ProbeIfLate(q *acting.Peer) {
	if p.env.Now-q.SentAt >= p.env.ResendNs && q.Acked.Less(q.Sent) {
		p.env.Out.Send(q.ID, p.header(q))
	}
}

// AnnounceCommitted has all members store that the last entries are committed, if none was added since
// the previous call. Otherwise only the next write would tell them, and an older disk could cut those
// entries as if they had never been acknowledged (R10).
func (p *Primary) AnnounceCommitted() {
	last := p.log.Last()
	rests := last == p.restingAt && last == p.log.Committed()
	p.restingAt = last
	if !rests || last == (wire.Version{}) {
		return
	}
	p.log.StoreCommitted()
	for _, q := range p.set.Members() {
		if f := &p.flows[q.Index]; f.announced != last || q.AnsweredAt < f.announcedAt {
			f.announced = last
			f.announcedAt = p.env.Now
			m := p.header(q)
			m.Sent = 0 // a lease would delay a failover
			p.env.Out.Send(q.ID, m)
		}
	}
}

// OnAck counts an acknowledgement, and reports whether entries must be resent by Flush.
func (p *Primary) OnAck(q *acting.Peer, m *wire.ReplAck) (resend bool) {
	f, now := &p.flows[q.Index], p.env.Now
	if q.Learner {
		q.Missing = m.Missing
	}
	if q.Acked.Less(m.Version) {
		q.Acked, q.ProgressAt = m.Version, now
		f.owes = q.Acked.Less(p.log.Last())
		if q.Sent.Less(q.Acked) {
			q.Sent = q.Acked
		}
	}
	if q.Acked != m.Version {
		return false
	}
	q.Copied = m.Copied
	if m.Gap && now-f.resentAt >= p.env.ResendNs/10 {
		f.resentAt, q.Sent = now, q.Acked
		return true
	}
	return false
}

// Commit commits what the local store and all peers that count have made durable in this interval
// (R4), and returns those entries. The caller answers their clients and then calls Release.
func (p *Primary) Commit() []*pglog.Entry {
	v := p.log.Durable()
	for _, q := range p.set.Peers {
		if p.awaits(q) && q.Acked.Less(v) {
			v = q.Acked
		}
	}
	before := p.log.Uncommitted()
	p.log.Commit(v)
	return before[:len(before)-len(p.log.Uncommitted())]
}

// ackedByAll is the newest committed version that all confirmed peers have.
func (p *Primary) ackedByAll(onlyLearners bool) wire.Version {
	v := p.log.Committed()
	for _, q := range p.set.Peers {
		if q.Confirmed && (q.Learner || !onlyLearners) && q.Acked.Less(v) {
			v = q.Acked
		}
	}
	return v
}

// Release drops the changes that no replica will need again, and frees their buffers.
func (p *Primary) Release() {
	for _, e := range slices.Backward(p.log.UpTo(p.ackedByAll(false))) {
		if e.NoMuts {
			break
		}
		acked := func(id wire.OSDID, inst wire.Instance) bool {
			q := p.set.Peer(id)
			return q != nil && q.Instance == inst && q.Confirmed && !q.Acked.Less(e.Version)
		}
		if len(e.Data) > 0 && e.Version.Interval == p.set.Interval && e.SentTo.AllRead(acked) {
			p.env.Out.Free(e.Data)
		}
		e.DropMuts()
	}
}

// Restarted says that a learner starts again at a version that it has not acknowledged. Messages
// that it was sent earlier may still be in flight.
func (p *Primary) Restarted(q *acting.Peer) {
	for _, e := range slices.Backward(p.log.Entries()) {
		if e.NoMuts {
			break
		}
		e.SentTo.Restarted(q.ID)
	}
}

// Trim trims the log in t. It keeps what learners still need, and more entries while a member is
// away that may return and recover from the log.
func (p *Primary) Trim(t *pglog.Txn) {
	keep := p.env.LogKeep
	if p.set.Undersized() {
		keep *= 8
	}
	p.log.Trim(t, keep, p.ackedByAll(true))
}
