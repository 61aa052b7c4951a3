// Package pglog is the log of one PG on one OSD, with the dedup table that derives from it. All
// transactions of the PG pass through it, so it knows how much of the log is durable.
//
//	tail ──── committed ──── last          durable lies anywhere up to last
package pglog

import (
	"fmt"
	"slices"
	"sort"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// Txn is one atomic change of a PG. See osd.Txn.
type Txn struct {
	RemovePG  bool
	ResetLog  bool
	Cut       *wire.Version
	Append    []*Entry
	Trim      wire.Version
	Committed wire.Version
	Objs      []object.Change
	ClearMeta string
	Meta      []wire.KV

	// Buffer, if set, is read by the store until the transaction is durable, and then freed.
	Buffer []byte
}

// inFlight is a transaction that is not durable yet.
type inFlight struct {
	last   wire.Version // of the log when it was submitted
	buffer []byte
	then   []func()

	submittedAt int64
	forClients  bool
}

// Log holds the entries in (Tail, Last].
type Log struct {
	env   *env.Env
	pg    wire.PGID
	write func(t *Txn, seq uint64)
	// inheritDedup copies the tables of a split's parent. A seeded bug replaces it.
	inheritDedup func(parent *Log)

	entries                        []*Entry
	tail, last, durable, committed wire.Version

	storedCommitted wire.Version // committed, as it was last submitted

	stored   uint64     // transactions that are durable
	inFlight []inFlight // those after them

	dedup     *table    // as of last
	base      *table    // as of tail, as the store has it
	staleKeys []wire.KV // stored dedup records that are to be removed
	hourAt    int64     // see expireSilent
}

// New returns an empty log. Write hands a transaction to the store, which answers with Stored.
func New(e *env.Env, pg wire.PGID, write func(t *Txn, seq uint64)) *Log {
	l := &Log{env: e, pg: pg, write: write, dedup: newTable(), base: newTable(), hourAt: e.Now}
	l.inheritDedup = func(parent *Log) { l.base, l.dedup = parent.base.clone(), parent.dedup.clone() }
	return l
}

// Load takes the state that the store has. Meta reads the PG's named values by prefix.
func (l *Log) Load(tail, committed wire.Version, entries []*Entry, meta func(string) []wire.KV) error {
	base, err := loadTable(meta(DedupPrefix))
	if err != nil {
		return err
	}
	l.entries, l.tail, l.last, l.committed = entries, tail, tail, committed
	if len(entries) > 0 {
		l.last = entries[len(entries)-1].Version
	}
	if l.committed.Less(l.tail) {
		l.committed = l.tail
	}
	if l.last.Less(l.committed) { // it belongs to a log that a learner has discarded
		l.committed = l.last
	}
	l.durable = l.last
	l.storedCommitted = l.committed
	l.base = base
	l.rebuildDedup()
	return nil
}

// Inherit copies the log of the PG that this one was split from. The split has made it durable.
func (l *Log) Inherit(parent *Log) {
	l.tail, l.last, l.committed, l.durable = parent.tail, parent.last, parent.committed, parent.last
	for _, e := range parent.entries {
		x := *e
		x.Waiters = slices.Clone(e.Waiters)
		l.entries = append(l.entries, &x)
	}
	l.inheritDedup(parent)
	l.staleKeys = slices.Clone(parent.staleKeys)
}

// Tail is the newest version that was trimmed.
func (l *Log) Tail() wire.Version { return l.tail }

// Last is the newest version.
func (l *Log) Last() wire.Version { return l.last }

// Durable is the newest version on the local disk.
func (l *Log) Durable() wire.Version { return l.durable }

// Committed is the newest version that is known to be on all members.
func (l *Log) Committed() wire.Version { return l.committed }

// Commit raises Committed to v, or to Last if that is lower.
func (l *Log) Commit(v wire.Version) {
	if l.last.Less(v) {
		v = l.last
	}
	if l.committed.Less(v) {
		l.committed = v
	}
}

// index is that of the first entry newer than v.
func (l *Log) index(v wire.Version) int {
	return sort.Search(len(l.entries), func(i int) bool { return v.Less(l.entries[i].Version) })
}

// Entries returns all entries, oldest first.
func (l *Log) Entries() []*Entry { return l.entries }

// After returns the entries newer than v.
func (l *Log) After(v wire.Version) []*Entry { return l.entries[l.index(v):] }

// UpTo returns the entries that are not newer than v.
func (l *Log) UpTo(v wire.Version) []*Entry { return l.entries[:l.index(v)] }

// Uncommitted returns the entries newer than Committed.
func (l *Log) Uncommitted() []*Entry { return l.After(l.committed) }

// Summary lists the uncommitted entries for a primary that compares logs.
func (l *Log) Summary() (versions []wire.Version, objects []string) {
	for _, e := range l.Uncommitted() {
		versions, objects = append(versions, e.Version), append(objects, e.Object)
	}
	return versions, objects
}

// Has reports whether v is the tail or the version of an entry.
func (l *Log) Has(v wire.Version) bool {
	i := l.index(v)
	return v == l.tail || i > 0 && l.entries[i-1].Version == v
}

// Lacks reports whether v is certainly not in this log's history. Trimmed versions may have been.
func (l *Log) Lacks(v wire.Version) bool { return (l.tail.Less(v) || l.tail.N < v.N) && !l.Has(v) }

// Common finds the newest version that this log shares with another, given that log's committed
// version and Summary. Shared counts the versions up to it. False: the logs do not overlap.
func (l *Log) Common(committed wire.Version, versions []wire.Version) (v wire.Version, shared int, ok bool) {
	for k := len(versions); k > 0; k-- {
		if l.Has(versions[k-1]) {
			return versions[k-1], k, true
		}
	}
	return committed, 0, l.Has(committed)
}

// Changed reports whether an entry after v changes an object, or the log begins after v.
func (l *Log) Changed(name string, v wire.Version) bool {
	return v.Less(l.tail) ||
		slices.ContainsFunc(l.After(v), func(e *Entry) bool { return e.Object == name && e.Changes() })
}

// Mentions reports whether an entry after v is about an object, even one that changes nothing.
func (l *Log) Mentions(name string, v wire.Version) bool {
	return slices.ContainsFunc(l.After(v), func(e *Entry) bool { return e.Object == name })
}

// Append adds an entry to the log and to t.
func (l *Log) Append(t *Txn, e *Entry) {
	if e.Prev != l.last || !l.last.Less(e.Version) {
		must.Holdf(false, "%v: entry %v after %v on a log that ends at %v", l, e.Version, e.Prev, l.last)
	}
	l.entries = append(l.entries, e)
	l.last = e.Version
	l.dedup.add(e.LogEntry)
	t.Append = append(t.Append, e)
}

// Cut drops the entries newer than v, and returns the transaction that does so in the store.
func (l *Log) Cut(v wire.Version) *Txn {
	i := l.index(v)
	clear(l.entries[i:])
	l.entries, l.last = l.entries[:i], v
	l.capDurable(v)
	l.rebuildDedup()
	return &Txn{Cut: &v}
}

// Restart discards the log and begins at v with another replica's dedup table. It returns the
// transaction that does so in the store. After an error nothing has changed.
func (l *Log) Restart(v wire.Version, dedup []wire.DedupClient) (*Txn, error) {
	base := newTable()
	t := &Txn{ResetLog: true, Trim: v, Committed: v, ClearMeta: DedupPrefix}
	for i := range dedup {
		if err := base.take(&dedup[i]); err != nil {
			return nil, err
		}
		t.Meta = append(t.Meta, base.kv(dedup[i].Client))
	}
	l.reset(v, base)
	return t, nil
}

// Clear empties the log of a PG that is being removed from the store.
func (l *Log) Clear() {
	l.staleKeys = nil
	l.reset(wire.Version{}, newTable())
}

func (l *Log) reset(v wire.Version, base *table) {
	l.entries, l.tail, l.last, l.committed, l.base = nil, v, v, v, base
	l.capDurable(v)
	l.rebuildDedup()
}

// capDurable keeps transactions in flight from making dropped entries count as durable.
func (l *Log) capDurable(v wire.Version) {
	for i := range l.inFlight {
		if v.Less(l.inFlight[i].last) {
			l.inFlight[i].last = v
		}
	}
	if v.Less(l.durable) {
		l.durable = v
	}
}

// trimBatch is the least surplus of entries that is worth a trim.
const trimBatch = 64

// Trim drops old entries in t. It keeps the newest keep entries and all that are newer than upto,
// which must be committed.
func (l *Log) Trim(t *Txn, keep int, upto wire.Version) {
	n := len(l.entries) - keep
	if n < trimBatch {
		return
	}
	if n = min(n, l.index(upto)); n == 0 {
		return
	}
	seen := map[wire.Instance]bool{}
	var clients []wire.Instance
	for _, e := range l.entries[:n] {
		l.base.add(e.LogEntry)
		if !seen[e.Client] {
			seen[e.Client] = true
			clients = append(clients, e.Client)
		}
	}
	l.tail = l.entries[n-1].Version
	l.entries = slices.Clone(l.entries[n:])
	for _, c := range clients {
		t.Meta = append(t.Meta, l.base.kv(c))
	}
	t.Trim, t.Committed = l.tail, l.committed
	l.expireSilent(t)
}

// Submit hands a transaction to the store. New entries take Committed along, which after a restart
// exposes a replica that has forgotten writes (R10).
func (l *Log) Submit(t *Txn) {
	if len(t.Append) > 0 {
		t.Committed = l.committed
	}
	if t.Committed != (wire.Version{}) {
		l.storedCommitted = t.Committed
	}
	forClients := slices.ContainsFunc(t.Append, func(e *Entry) bool { return e.Client.Kind != wire.KindOSD })
	l.inFlight = append(l.inFlight, inFlight{last: l.last, buffer: t.Buffer, submittedAt: l.env.Now, forClients: forClients})
	l.write(t, l.stored+uint64(len(l.inFlight)))
}

// StoreCommitted stores that the whole log is committed, if that is so and no entry has taken it along.
func (l *Log) StoreCommitted() {
	if l.committed == l.last && l.storedCommitted != l.committed && l.committed != (wire.Version{}) {
		l.Submit(&Txn{Committed: l.committed})
	}
}

// SubmitChange submits a change of an object that no entry describes, such as a copy.
func (l *Log) SubmitChange(c object.Change) { l.Submit(&Txn{Objs: []object.Change{c}}) }

// SubmitMeta submits named values.
func (l *Log) SubmitMeta(kvs ...wire.KV) { l.Submit(&Txn{Meta: kvs}) }

// Stored says that the oldest transaction in flight is durable. It returns when that was
// submitted, and whether clients have waited for it. They do not wait for the primary's own
// entries, such as those that install block maps.
func (l *Log) Stored(seq uint64) (submittedAt int64, forClients bool) {
	if seq != l.stored+1 {
		must.Holdf(false, "pg %v: transaction %d durable after %d", l.pg, seq, l.stored)
	}
	f := l.inFlight[0]
	l.stored, l.durable, l.inFlight = seq, f.last, slices.Delete(l.inFlight, 0, 1)
	if len(f.buffer) > 0 {
		l.env.Out.Free(f.buffer)
	}
	for _, then := range f.then {
		then()
	}
	return f.submittedAt, f.forClients
}

// WhenStored calls then once all transactions submitted so far are durable.
func (l *Log) WhenStored(then func()) {
	if l.Idle() {
		then()
		return
	}
	f := &l.inFlight[len(l.inFlight)-1]
	f.then = append(f.then, then)
}

// Idle reports whether all submitted transactions are durable.
func (l *Log) Idle() bool { return len(l.inFlight) == 0 }

// Check panics unless the entries form a chain from Tail to Last. It is for tests.
func (l *Log) Check() {
	v := l.tail
	for _, e := range l.entries {
		if e.Prev != v || !v.Less(e.Version) {
			must.Holdf(false, "%v: log entry %v names %v before it, found %v", l, e.Version, e.Prev, v)
		}
		v = e.Version
	}
	if v != l.last || l.last.Less(l.committed) {
		must.Holdf(false, "%v: committed %v, last %v, log ends at %v", l, l.committed, l.last, v)
	}
}

func (l *Log) String() string { return fmt.Sprintf("osd.%d pg %v", l.env.ID, l.pg) }
