package reconcile

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// Objects is what a replica asks about its objects before it applies a fix.
type Objects interface {
	Damaged(c *object.Change) bool
	KeepGoodPieces(c *wire.ObjCopy)
	VersionAfter(name string, changes []object.Change) wire.Version
}

// ReplicaDeps is what a Replica uses.
type ReplicaDeps struct {
	Set       *acting.Set
	Log       *pglog.Log
	Standing  *Standing
	Objects   Objects
	TakeSpace func(n uint64) bool
	Wake      func() // has TakeConfirmation called after the current batch of events
	Ack       func() // has an acknowledgement sent
	// Recover makes a learner treat objects as missing from a version on.
	Recover func(names []string, from wire.Version)
}

// Replica is the side of a member. A learner that may count (R9) uses it for fixes.
type Replica struct {
	ReplicaDeps
	rules      replicaRules
	env        *env.Env
	stage      *stage
	reconciled bool // in this interval; a late ReconFix must not cut the log again
	confirm    bool // a confirmation is due when the store is idle
	vouches    bool // the primary vouches for the reconciled log
	fix        fixRequest
}

// fixRequest names the damaged objects that keep this replica from appending.
type fixRequest struct {
	askedAt int64        // 0: there is no request
	first   wire.Version // of the first entry that met damage
	names   []string
}

// NewReplica returns the replica's side of a PG.
func NewReplica(e *env.Env, d ReplicaDeps) *Replica {
	return &Replica{ReplicaDeps: d, env: e, rules: replicaRules{
		needsFix: func(last wire.Version) bool { return d.Log.Last() != last },
		cut:      d.Log.Cut,
	}}
}

// replicaRules are the parts of a replica's protocol that a seeded bug replaces.
type replicaRules struct {
	// needsFix reports whether the log differs from the primary's, which ends at last.
	needsFix func(last wire.Version) bool
	// cut begins the one transaction that replaces a divergent tail (R8).
	cut func(common wire.Version) *pglog.Txn
}

// NewInterval is called after the set has adopted one.
func (r *Replica) NewInterval() { *r = Replica{ReplicaDeps: r.ReplicaDeps, rules: r.rules, env: r.env} }

// OnRecon confirms a log with the primary's last version, which is equal to the primary's (R3).
// Otherwise it sends the uncommitted entries.
func (r *Replica) OnRecon(m *wire.Recon) {
	r.Standing.compare(m.Last, m.Committed)
	r.vouches = r.vouches || !m.Restarted
	r.takeVouching()
	switch {
	case r.reconciled && !r.confirm:
		if r.Log.Last() == m.Last { // the confirmation was lost
			r.confirm = true
			r.Wake()
		}
	case !r.rules.needsFix(m.Last):
		r.finish()
	default:
		s := &wire.ReconState{PG: r.Set.PG, Interval: r.Set.Interval, Committed: r.Log.Committed()}
		s.Versions, s.Objects = r.Log.Summary()
		r.env.Out.Send(r.Set.Primary, s)
	}
}

func (r *Replica) finish() {
	r.stage, r.confirm, r.reconciled = nil, true, true
	r.takeVouching()
	r.Wake()
}

func (r *Replica) takeVouching() {
	if r.reconciled && r.vouches {
		r.Standing.Vouch()
	}
}

// Restarted reports whether nobody has vouched for the log since this OSD started.
func (r *Replica) Restarted() bool { return r.Standing.Restarted() }

// Reconciled reports whether the log has been made equal to the primary's in this interval.
func (r *Replica) Reconciled() bool { return r.reconciled }

// TakeConfirmation reports, once, that the reconciled log is durable.
func (r *Replica) TakeConfirmation() bool {
	if !r.confirm || !r.Log.Idle() {
		return false
	}
	r.confirm = false
	return true
}

// Receiving reports whether parts of a fix are awaited. It gives up a requested fix whose parts
// are overdue, so that the next entry asks again.
func (r *Replica) Receiving() bool {
	if r.stage != nil && r.fix.askedAt != 0 && r.env.Now-r.fix.askedAt >= 4*r.env.ResendNs {
		r.stage = nil
	}
	return r.stage != nil
}

// OnFix stages a part. The last part installs everything in one transaction (R8), because the
// next interval may make this member the primary.
func (r *Replica) OnFix(m *wire.ReconFix, data []byte) {
	if m.Mends {
		r.onRequestedFix(m, data)
		return
	}
	if r.reconciled || r.Set.Role != acting.Member {
		return
	}
	s := r.stage
	if s == nil || s.common != m.Common || len(s.parts) != int(m.Parts) {
		if s = newStage(m); s == nil {
			return
		}
		r.stage = s
	}
	if s.take(m, data) {
		r.stage = nil
		r.install(s)
	}
}

// install cuts the log and applies a stage. If it cannot, the primary asks again.
func (r *Replica) install(s *stage) {
	if !r.Log.Has(s.common) {
		return
	}
	must.Holdf(!s.common.Less(r.Log.Committed()), "%v: told to cut to %v, below the committed %v", r.Set, s.common, r.Log.Committed())
	size := uint64(0)
	for i := range s.objs {
		size += object.CopyGrowth(&s.objs[i])
	}
	if !r.TakeSpace(size) {
		return
	}
	var entries []*pglog.Entry
	prev := s.common
	for _, rec := range s.entries {
		e, err := pglog.Decode(rec)
		if err != nil || e.Prev != prev {
			return
		}
		entries, prev = append(entries, e), e.Version
	}
	t := r.rules.cut(s.common)
	for _, e := range entries {
		r.Log.Append(t, e)
	}
	for i := range s.objs {
		r.Objects.KeepGoodPieces(&s.objs[i])
		t.Objs = append(t.Objs, object.Install(&s.objs[i]))
	}
	r.Log.Submit(t)
	r.Standing.Agreed()
	r.finish()
}

// AskFix requests a copy of the object of an entry that builds on damaged bytes.
func (r *Replica) AskFix(h *wire.LogEntry) {
	e, f := r.env, &r.fix
	if f.askedAt == 0 {
		f.first = h.Version
		e.Stats.Damaged++
	}
	if !slices.Contains(f.names, h.Object) {
		f.names = append(f.names, h.Object)
	} else if e.Now-f.askedAt < e.ResendNs {
		return
	}
	f.askedAt = e.Now
	e.Out.Send(r.Set.Primary, &wire.ReconState{PG: r.Set.PG, Interval: r.Set.Interval,
		Committed: r.Log.Last(), Damaged: slices.Clone(f.names)})
}

// CancelFix withdraws the request, because the object was repaired in another way.
func (r *Replica) CancelFix() { r.fix = fixRequest{} }

// onRequestedFix stages a part of the answer to AskFix. "Uncounted" still holds while the log has
// not grown: a learner counts only once it has reached the end of the primary's log.
func (r *Replica) onRequestedFix(m *wire.ReconFix, data []byte) {
	if r.fix.askedAt == 0 || m.Common != r.Log.Last() {
		return
	}
	if m.Uncounted {
		if f := r.fix; r.Set.Role == acting.Learner {
			r.fix, r.stage = fixRequest{}, nil
			r.Recover(f.names, f.first)
		}
		return
	}
	s := r.stage
	if s == nil || s.upto.Less(m.Upto) {
		if s = newStage(m); s == nil {
			return
		}
		r.stage = s
	}
	if s.upto == m.Upto && s.take(m, data) {
		r.stage = nil
		r.installFix(s)
	}
}

// installFix installs the copies and applies the other entries, in one transaction. The stage may
// mix the answers to two requests, so it checks everything first.
func (r *Replica) installFix(s *stage) {
	copies := map[string]wire.Version{} // the version at which the entries leave each
	for i := range s.objs {
		copies[s.objs[i].Name] = wire.Version{}
	}
	t := &pglog.Txn{}
	var entries []*pglog.Entry
	prev := r.Log.Last()
	for _, re := range slices.Concat(s.tail...) {
		e, err := pglog.Decode(re.Rec)
		if err != nil || e.Prev != prev || !prev.Less(e.Version) {
			return
		}
		entries, prev = append(entries, e), e.Version
		if !e.Changes() {
			continue
		}
		if _, ok := copies[e.Object]; ok {
			copies[e.Object] = e.After
			continue
		}
		if re.NoMuts || r.Objects.VersionAfter(e.Object, t.Objs) != e.Prior {
			return
		}
		c := object.ChangeOf(e.Object, e.After, re.Muts)
		if r.Objects.Damaged(&c) {
			r.AskFix(e.LogEntry)
			return
		}
		t.Objs = append(t.Objs, c)
	}
	for i := range s.objs {
		if s.objs[i].Version != copies[s.objs[i].Name] {
			return
		}
		r.Objects.KeepGoodPieces(&s.objs[i])
		t.Objs = append(t.Objs, object.Install(&s.objs[i]))
	}
	size := uint64(0)
	for i := range t.Objs {
		size += object.Growth(t.Objs[i].Muts)
	}
	if prev != s.upto || len(entries) == 0 || !r.TakeSpace(size) {
		return
	}
	for _, e := range entries {
		r.Log.Append(t, e)
	}
	r.Log.Submit(t)
	r.CancelFix()
	r.env.Stats.Healed++
	r.Ack()
}
