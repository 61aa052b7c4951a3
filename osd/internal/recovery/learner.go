// Package recovery fills a learner with the objects of a PG while clients write (§7). The learner
// pulls, so a restart of either side loses nothing that matters.
//
//	Learner ── LearnReq ──▶ Source ── LearnStart: by log, or by copy
//	        ── CopyNext ──▶        ── CopyRange: names and versions (by copy only)
//	        ── CopyGet  ──▶        ── CopyObj (also a member's Source)
//
// Recovery is by log if the learner's copy is whole and the logs overlap. The learner cuts its
// divergent entries. Their objects, and those of the entries that follow, are missing. Otherwise it
// is by copy (Ceph's backfill): the learner compares the versions of all objects.
package recovery

import (
	"slices"
	"sort"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// RangeNames is the most names in one CopyRange.
	RangeNames = 256
	// OwnNames is the most of its own names that a learner compares with one.
	OwnNames = 2 * RangeNames
	// MaxOrder is the most objects in one CopyGet.
	MaxOrder = 16
	// batchBytes is about how much one job reads or installs.
	batchBytes = 1 << 20
	// maxStartResends is the most resend timeouts for which a learner keeps the nonce of a LearnReq.
	maxStartResends = 100
)

// LearnerObjects is the learner's view of its own objects.
type LearnerObjects interface {
	Stat(name string) (object.Stat, bool)
	List(after string, max int) []wire.ObjVersion
	Damaged(c *object.Change) bool
	VersionAfter(name string, changes []object.Change) wire.Version
	KeepGoodPieces(c *wire.ObjCopy)
	AwaitRoom()
}

// Space is the room in the learner's store.
type Space interface {
	Take(n uint64) bool
	CopyRoom(limit int) int
}

// LearnerDeps is what a Learner uses.
type LearnerDeps struct {
	Set      *acting.Set
	Log      *pglog.Log
	Objects  LearnerObjects
	Space    Space
	Disk     *sched.Lane
	Window   *Window
	TakeCopy func(c *wire.ObjCopy, added uint64) bool // see space.Claim
	Ack      func()                                   // has an acknowledgement sent
}

// Learner is the receiving side of one PG.
type Learner struct {
	LearnerDeps
	rules learnerRules
	env   *env.Env
	state state  // as last submitted
	nonce uint64 // of the newest LearnReq; CopyNext has it too
	progress
}

// progress is the state of the recovery in the current interval.
type progress struct {
	started  bool
	complete bool   // nothing is missing, and that is durable
	cursor   string // names up to it are compared
	listed   bool   // all are
	// missing maps each object that is behind the log to the log version that its copy must be as
	// new as. Copies may be ahead of the log. An entry that a copy already contains then finds
	// the object at its own version or at another, and a later entry settles it.
	missing map[string]wire.Version
	deleted map[string]bool // whether the last entry of a missing object has removed it
	newest  wire.Version    // the objects may contain entries up to here
	askedAt int64           // when LearnReq, CopyNext or the last acknowledgement left
	listing bool            // CopyNext is unanswered
	partial *partial

	renewAt  int64 // from then on, a LearnReq has a new nonce
	patience int64 // for how long the last nonce was to be kept

	suppliers   []*supplier     // once started; the primary is the first
	primaryOnly map[string]bool // missing objects that a member could not supply
	copySize    uint64          // the expected size of the next copy
	held        []heldCopy
	installing  bool // a job for held is queued
}

// NewLearner returns the receiving side of a PG.
func NewLearner(e *env.Env, d LearnerDeps) *Learner {
	l := &Learner{LearnerDeps: d, env: e}
	l.rules = newLearnerRules(l)
	return l
}

// Started reports whether the primary has said where the log continues.
func (l *Learner) Started() bool { return l.started }

// Complete reports whether the learner durably has all objects.
func (l *Learner) Complete() bool { return l.complete }

// Missing counts the objects that are known to be missing.
func (l *Learner) Missing() int { return len(l.missing) }

// NewInterval drops the recovery of the last interval. Its jobs are cancelled.
func (l *Learner) NewInterval() {
	for _, h := range l.held {
		l.Window.held -= copyBytes(h.msg)
	}
	for _, s := range l.suppliers {
		l.endOrder(s)
	}
	l.progress = progress{copySize: usualCopy}
}

// Begin starts to recover.
func (l *Learner) Begin() {
	l.NewInterval()
	if l.nonce == 0 {
		l.nonce = l.env.Instance.Nonce
	}
	l.askToStart()
}

// End is called when this OSD has become a member. An incomplete copy stays so, unless it is the only
// member, which an operator has chosen (pg give-up). A salvaged copy may become the only member by
// itself, so it also waits for the PG to be closed, which has what it lacks marked as lost.
func (l *Learner) End() {
	if !l.Whole() && len(l.Set.InSync) > 1 || l.Salvaged() && !l.env.Map.Closed(l.Set.PG) {
		return
	}
	if l.state.phase != phaseNone {
		l.state.phase = phaseNone
		l.Log.SubmitMeta(wire.KV{Key: StateKey})
	}
}

// askToStart sends LearnReq. A learner that was filled in this interval before a restart may
// already be proposed, so it offers to resume with its log.
func (l *Learner) askToStart() {
	s := l.Set
	if s.Primary == wire.NoOSD {
		return
	}
	l.renewNonceIfDue()
	l.askedAt = l.env.Now
	m := &wire.LearnReq{PG: s.PG, Interval: s.Interval, Epoch: l.env.Map.Epoch, Nonce: l.nonce,
		Complete: l.MayCount(), Last: l.Log.Last(), Sound: l.rules.mayUseLog(), Committed: l.Log.Committed()}
	if m.Sound {
		m.Versions, m.Objects = l.Log.Summary()
	}
	l.env.Out.Send(s.Primary, m)
}

// renewNonceIfDue gives up on an answer that may have been lost. The primary answers each nonce once, and
// sends its entries again with each answer. The answer may only be waiting in a long queue, which those
// entries would keep long, so each nonce is kept for twice as long as the one before.
func (l *Learner) renewNonceIfDue() {
	e := l.env
	if e.Now < l.renewAt {
		return
	}
	l.nonce++
	l.patience = min(max(2*l.patience, e.ResendNs), maxStartResends*e.ResendNs)
	l.renewAt = e.Now + l.patience
}

// OnStart begins where the primary says.
func (l *Learner) OnStart(m *wire.LearnStart) {
	switch {
	case l.Set.Role != acting.Learner || l.started || m.Nonce != l.nonce:
	case m.ByLog:
		l.startByLog(m.From)
	case !m.Resume:
		l.startByCopy(m)
	case l.MayCount() && m.From == l.Log.Last():
		l.started, l.listed = true, true
		l.missing = map[string]wire.Version{}
		l.chooseSuppliers()
		l.Settle()
		l.Ack()
	}
}

func (l *Learner) startByLog(common wire.Version) {
	if !l.rules.mayUseLog() || !l.Log.Has(common) || common.Less(l.Log.Committed()) {
		return
	}
	l.missing, l.listed = map[string]wire.Version{}, true
	for _, e := range l.Log.After(common) {
		if l.rules.diverges(e) {
			l.missing[e.Object] = common
		}
	}
	l.start(l.Log.Cut(common))
}

// startByCopy discards the log. The objects stay, since most are probably current.
func (l *Learner) startByCopy(m *wire.LearnStart) {
	missing := map[string]wire.Version{}
	for _, e := range l.Log.After(l.Log.Committed()) { // these may be cut; see awaitsHead
		if id, head := wire.ParseLayer(e.Object); id != 0 {
			missing[head] = m.From
		}
	}
	t, err := l.Log.Restart(m.From, m.Dedup)
	if err != nil {
		return // a malformed message counts as lost
	}
	l.missing = missing
	l.start(t)
}

func (l *Learner) start(t *pglog.Txn) {
	l.started = true
	l.chooseSuppliers()
	t.Meta = append(t.Meta, l.enter(phaseFilling))
	l.Log.Submit(t)
	l.next()
}

// Apply adds an entry's change to t if the object is in the state before the entry. An object
// that is neither in that state nor in the one after the entry is missing.
func (l *Learner) Apply(e *pglog.Entry, t *pglog.Txn) {
	if !e.Changes() {
		return
	}
	if l.partial != nil && l.partial.name == e.Object {
		l.applyToPartial(e, t)
		return
	}
	switch own := l.Objects.VersionAfter(e.Object, t.Objs); {
	case own == e.Prior && !e.NoMuts:
		c := e.Change()
		if !l.canApply(&c) {
			l.markMissing(e, t)
			return
		}
		delete(l.missing, e.Object)
		t.Objs = append(t.Objs, c)
	case own == e.After:
		delete(l.missing, e.Object)
	default:
		l.markMissing(e, t)
	}
}

func (l *Learner) canApply(c *object.Change) bool {
	return !l.Objects.Damaged(c) && l.Space.Take(object.Growth(c.Muts))
}

func (l *Learner) markMissing(e *pglog.Entry, t *pglog.Txn) {
	l.missing[e.Object] = e.Version
	if l.deleted == nil {
		l.deleted = map[string]bool{}
	}
	l.deleted[e.Object] = e.After == wire.Version{}
	t.Meta = append(t.Meta, l.unfill()...)
}

// unfill takes completeness back, and returns the stored value if that changes.
func (l *Learner) unfill() []wire.KV {
	l.complete = false
	if l.state.phase != phaseFilled {
		return nil
	}
	l.state.phase = phaseFilling
	return []wire.KV{l.state.kv()}
}

// Recover marks damaged objects as missing from a version on.
func (l *Learner) Recover(names []string, from wire.Version) {
	for _, name := range names {
		l.missing[name] = from
	}
	if kvs := l.unfill(); kvs != nil {
		l.Log.SubmitMeta(kvs...)
	}
	l.next()
}

// next requests what it may: the next part, missing objects, and the next range of names before the
// suppliers run out of work.
func (l *Learner) next() {
	s := l.Set
	if !l.started || s.Primary == wire.NoOSD {
		return
	}
	l.nextPart()
	switch {
	case len(l.missing) == 0:
		clear(l.primaryOnly)
		clear(l.deleted)
	case !slices.ContainsFunc(l.suppliers, l.mayAsk):
	case s.BelowMinSize(): // clients are waiting for this learner
		l.order()
	default:
		l.Window.wait(l)
	}
	l.Window.serve()
	if !l.listed && !l.listing && l.unordered() <= MaxOrder {
		l.listing, l.askedAt = true, l.env.Now
		l.env.Out.Send(s.Primary, &wire.CopyNext{PG: s.PG, Interval: s.Interval, Nonce: l.nonce, After: l.cursor})
	}
	l.Settle()
}

// copiedAt records that an object now reflects the primary's log up to v.
func (l *Learner) copiedAt(v wire.Version) {
	if l.newest.Less(v) {
		l.newest = v
	}
}

// Settle stores that the copy is finished and, once that is durable, tells the primary. The log
// must first reach the copies. Otherwise an object could keep an entry that the next primary never
// had, and recovery by log would not notice.
func (l *Learner) Settle() {
	switch {
	case l.Set.Role != acting.Learner || !l.started || !l.listed || len(l.missing) > 0 || l.complete:
	case !l.Log.Idle() || l.rules.behindCopies():
	case !l.MayCount():
		l.Log.SubmitMeta(l.enter(phaseFilled))
	case l.env.Now >= l.env.BootLease: // as a new primary it would make the PG wait for that lease
		l.complete = true
		l.Ack()
	}
}

// Tick repeats what may have been lost.
func (l *Learner) Tick() {
	e := l.env
	l.repeatOrders()
	switch {
	case e.Now-l.askedAt < e.ResendNs:
	case !l.started:
		l.askToStart()
	case !l.complete:
		l.listing = false
	default:
		l.askedAt = e.Now + 2*e.ResendNs
		l.Ack()
	}
	l.next()
}

// OnRange compares a range of names. It leaves objects that an entry after m.At changes to Apply.
// The answer to any repetition of the request will do, while the log still has those entries.
func (l *Learner) OnRange(m *wire.CopyRange) {
	if l.Set.Role != acting.Learner || !l.started || m.Nonce != l.nonce || m.After != l.cursor || l.listed {
		return
	}
	if m.At.Less(l.Log.Tail()) {
		return
	}
	newer := map[string]bool{}
	for _, e := range l.Log.After(m.At) {
		if e.Changes() {
			newer[e.Object] = true
		}
	}
	own, m := l.ownRange(m)
	versions := make(map[string]wire.Version, len(own))
	for _, o := range own {
		versions[o.Name] = o.Version
	}
	for _, o := range m.Objects {
		switch v, ok := versions[o.Name]; {
		case newer[o.Name]:
		case ok && v == o.Version:
			delete(l.missing, o.Name)
		default:
			l.missing[o.Name] = m.At
		}
		delete(versions, o.Name)
	}
	t := &pglog.Txn{}
	for _, o := range own {
		switch _, surplus := versions[o.Name]; {
		case !surplus || newer[o.Name]:
		case l.awaitsHead(o.Name):
			l.missing[o.Name] = m.At
		default:
			delete(l.missing, o.Name)
			t.Objs = append(t.Objs, object.Change{Name: o.Name, Remove: true})
		}
	}
	if len(t.Objs) > 0 {
		l.copiedAt(m.At)
		l.Log.Submit(t)
	}
	l.cursor, l.listed, l.listing = m.Upto, m.End, false
	l.next()
}

// ownRange lists the local objects in the range of m. If there are too many for one step, it
// returns a shorter range, and the next request begins at its end.
func (l *Learner) ownRange(m *wire.CopyRange) ([]wire.ObjVersion, *wire.CopyRange) {
	own := l.Objects.List(m.After, OwnNames)
	if n := len(own); n == OwnNames && (m.End || own[n-1].Name < m.Upto) {
		short := *m
		short.Upto, short.End = own[n-1].Name, false
		short.Objects = namesUpTo(m.Objects, short.Upto)
		return own, &short
	}
	if !m.End {
		own = namesUpTo(own, m.Upto)
	}
	return own, m
}

func namesUpTo(objs []wire.ObjVersion, last string) []wire.ObjVersion {
	return objs[:sort.Search(len(objs), func(i int) bool { return objs[i].Name > last })]
}
