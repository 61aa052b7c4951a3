package replication

import (
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/space"
	"github.com/capstan-fs/capstan/wire"
)

// Objects tells whether a change builds on damaged bytes.
type Objects interface {
	Damaged(c *object.Change) bool
	VersionAfter(name string, changes []object.Change) wire.Version
}

// Reconciler is the replica's side of reconciliation.
type Reconciler interface {
	// Receiving reports whether parts of a fix are awaited. No entry is appended meanwhile.
	Receiving() bool
	// AskFix requests a copy of the damaged object that an entry changes.
	AskFix(h *wire.LogEntry)
	// CancelFix withdraws that request.
	CancelFix()
	// TakeConfirmation reports, once, that the reconciled log is durable.
	TakeConfirmation() bool
	// Restarted reports whether nobody has vouched for the log since this OSD started.
	Restarted() bool
}

// Learner is the recovery of this replica.
type Learner interface {
	Started() bool
	Complete() bool
	Missing() int
	// MayCount reports whether the primary may be counting its acknowledgements (R9).
	MayCount() bool
	// BeforeEntries is called before any of them is appended.
	BeforeEntries(entries []wire.ReplEntry)
	// Apply adds the entry's change to t, or marks the object as missing.
	Apply(e *pglog.Entry, t *pglog.Txn)
}

// ReplicaDeps is what a Replica uses.
type ReplicaDeps struct {
	Set        *acting.Set
	Log        *pglog.Log
	Objects    Objects
	Space      *space.Claim
	Fullness   func() space.Fullness
	NearFull   func() bool
	Reconciler Reconciler
	Learner    Learner
	GrantLease func(to wire.Instance)
	Wake       func() // has Flush called after the current batch of events
}

// Replica appends entries on a member or a learner, and acknowledges them.
type Replica struct {
	ReplicaDeps
	// These report whether a change builds on damaged bytes. A seeded bug replaces one.
	memberMeetsDamage, learnerMeetsDamage func(*object.Change) bool

	env      *env.Env
	ackDue   bool
	leaseReq int64 // the send time of the newest lease request, which the next ack echoes
	gap      bool  // entries were lost
}

// NewReplica returns the receiving side of a PG.
func NewReplica(e *env.Env, d ReplicaDeps) *Replica {
	return &Replica{ReplicaDeps: d, env: e, memberMeetsDamage: d.Objects.Damaged, learnerMeetsDamage: d.Objects.Damaged}
}

// NewInterval is called after the set has adopted one.
func (r *Replica) NewInterval() { r.ackDue, r.leaseReq, r.gap = false, 0, false }

// Ack makes the next Flush send an acknowledgement.
func (r *Replica) Ack() {
	r.ackDue = true
	r.Wake()
}

// OnLeaseRequest grants a lease, which the next acknowledgement carries.
func (r *Replica) OnLeaseRequest(from wire.Instance, sentAt int64) {
	r.GrantLease(from)
	r.leaseReq = max(r.leaseReq, sentAt)
}

// Flush sends the acknowledgement that is due.
func (r *Replica) Flush() {
	confirm := r.Reconciler.TakeConfirmation()
	if !confirm && (!r.ackDue || r.Set.Role != acting.Member && !r.Learner.Started()) {
		return
	}
	m := &wire.ReplAck{PG: r.Set.PG, Interval: r.Set.Interval, Version: r.Log.Durable(), Sent: r.leaseReq,
		Full: r.Fullness(), NearFull: r.NearFull(), Confirm: confirm, Restarted: confirm && r.Reconciler.Restarted()}
	if !confirm {
		m.Gap, m.Copied, m.Missing = r.gap, r.Learner.Complete(), uint64(r.Learner.Missing())
		r.gap = false
	}
	r.ackDue, r.leaseReq = false, 0
	r.env.Out.Send(r.Set.Primary, m)
}

// OnRepl appends entries (§4.4). Sums are those of the blocks of data. With owned, data is freed
// once it is durable.
func (r *Replica) OnRepl(from wire.Instance, m *wire.Repl, data []byte, sums []uint32, owned bool) {
	member := r.Set.Role == acting.Member
	if !member && !r.Learner.Started() || r.Reconciler.Receiving() {
		return
	}
	if m.Sent != 0 {
		r.OnLeaseRequest(from, m.Sent)
	}
	wasDue := r.ackDue
	r.Ack()
	if len(m.Entries) == 0 && r.Log.Last().Less(m.Prev) {
		r.reportGap()
	}
	r.Learner.BeforeEntries(m.Entries)
	var t pglog.Txn
	for i, off := 0, 0; i < len(m.Entries); i++ {
		e, n := decode(&m.Entries[i], data, off, sums)
		if e == nil {
			break // the log has the entries before it, so the store must get them
		}
		off += n
		if !r.Log.Last().Less(e.Version) {
			continue // a duplicate
		}
		if e.Prev != r.Log.Last() || e.NoMuts && member && e.Changes() {
			r.reportGap()
			break
		}
		if !r.append(e, &t) {
			break
		}
	}
	r.Log.Commit(m.Committed)
	if len(m.Entries) == 0 && m.Sent == 0 { // see AnnounceCommitted
		r.Log.StoreCommitted()
	}
	if len(t.Append) == 0 {
		return
	}
	if member && !r.gap {
		r.ackDue = wasDue // one ack is enough, when the entries are durable
	}
	if member && owned {
		t.Buffer = data
	}
	r.Log.Trim(&t, r.env.LogKeep, r.Log.Committed())
	r.Log.Submit(&t)
}

// decode returns an entry whose data begins at off, and the length of that data. It returns nil
// for a malformed entry.
func decode(re *wire.ReplEntry, data []byte, off int, sums []uint32) (*pglog.Entry, int) {
	n := 0
	for k := range re.Muts {
		n += int(re.Muts[k].DataLen)
	}
	e, err := pglog.Decode(re.Rec)
	if err != nil || n > len(data)-off || wire.CutOpData(re.Muts, data[off:off+n]) != nil {
		return nil, 0
	}
	wire.CutSums(re.Muts, off, sums)
	e.Muts, e.NoMuts = re.Muts, re.NoMuts
	return e, n
}

// reportGap asks for a resend, unless the next entry still would not fit.
func (r *Replica) reportGap() {
	counts := r.Set.Role == acting.Member || r.Learner.MayCount()
	r.gap = !counts || !r.Space.StillShort()
}

// append adds the next entry to t. It returns false if this replica must not acknowledge it.
func (r *Replica) append(e *pglog.Entry, t *pglog.Txn) bool {
	member := r.Set.Role == acting.Member
	if member && !r.admitAsMember(e, t) || !member && !r.admitAsLearner(e, t) {
		return false
	}
	r.Reconciler.CancelFix()
	r.Log.Append(t, e)
	if !member {
		r.Learner.Apply(e, t)
	}
	e.DropMuts()
	return true
}

// admitAsMember adds the entry's change to t, if the object is readable and there is room.
func (r *Replica) admitAsMember(e *pglog.Entry, t *pglog.Txn) bool {
	if !e.Changes() {
		r.Space.Clear()
		return true
	}
	c := e.Change()
	if r.memberMeetsDamage(&c) {
		r.Reconciler.AskFix(e.LogEntry)
		return false
	}
	if !r.Space.Take(object.Growth(c.Muts)) {
		return false
	}
	t.Objs = append(t.Objs, c)
	return true
}

// admitAsLearner makes the checks of a member if the primary may count this learner as one.
// Any other learner takes every entry, and marks the objects that it cannot change as missing.
func (r *Replica) admitAsLearner(e *pglog.Entry, t *pglog.Txn) bool {
	if !r.Learner.MayCount() || e.NoMuts || !e.Changes() || r.Objects.VersionAfter(e.Object, t.Objs) != e.Prior {
		r.Space.Clear()
		return true
	}
	c := e.Change()
	if r.learnerMeetsDamage(&c) {
		r.Reconciler.AskFix(e.LogEntry)
		return false
	}
	return r.Space.Fits(object.Growth(c.Muts))
}
