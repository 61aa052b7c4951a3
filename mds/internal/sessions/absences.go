package sessions

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/claims"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Absences keeps the ledger of evicted sessions in the journal, and passes it on with subtrees.
type Absences struct {
	t      *Table
	ledger *claims.Ledger
	// noted is the end of the last entry that has noted a lock.
	noted journal.Pos
	// olderAt is when this rank last took inodes over from one before version 0.5.0, which does not
	// record when clients change them; 0: never.
	olderAt int64
}

// Len counts the evicted sessions whose clients may still reclaim.
func (x *Absences) Len() int { return x.ledger.Len() }

// Of returns the record of an evicted session, or nil.
func (x *Absences) Of(session uint64) *record.Absence { return x.ledger.Of(session) }

// Standing returns the evicted sessions for which something may be reclaimed, oldest first.
func (x *Absences) Standing() []*record.Absence {
	return slices.DeleteFunc(x.ledger.OldestFirst(), func(a *record.Absence) bool {
		return !x.ledger.Stands(a) || x.t.fencedByOperator(a.Instance)
	})
}

// Awaited reports whether a client that this rank has evicted is still expected back.
func (x *Absences) Awaited() bool { return x.ledger.Awaits(x.t.Env.Wall.Sec) }

// SilentSec returns the time since the last renewal of an evicted session.
func (x *Absences) SilentSec(a *record.Absence) int64 {
	return x.t.Env.Wall.Sec - a.Awaited + x.t.Times.Autoclose()/1e9
}

// commit applies and journals a change, which may be nil. While an entry is open, it goes with the next.
func (x *Absences) commit(c *record.Claims) journal.Pos {
	if c == nil {
		return 0
	}
	for _, a := range c.Absent {
		c.ReadFloor = max(c.ReadFloor, a.Fence) // a successor of version 0.5.0 would miss the notes of reads
	}
	x.ledger.Apply(c)
	x.t.Updates.Defer(c.Row())
	if x.t.Updates.Busy() {
		return 0
	}
	return x.t.Updates.Submit(x.t.Updates.Begin())
}

// Row returns the whole ledger for a segment head.
func (x *Absences) Row() record.Transaction { return x.ledger.All().Row() }

// Replay applies a journal entry.
func (x *Absences) Replay(e *record.Entry) error {
	rows := e.Parts
	if e.Tables != nil {
		rows = e.Tables.Parts
		x.ledger = claims.New()
		x.olderAt = x.t.Env.Now
	}
	changes, err := record.ClaimsAmong(rows)
	for _, c := range changes {
		x.ledger.Apply(c)
		x.olderAt = 0
	}
	return err
}

// Export returns what the importer of some inodes has to know, encoded.
func (x *Absences) Export(inodes []*cache.Inode) []byte {
	exported := map[wire.Ino]bool{}
	if x.Len() > 0 {
		for _, in := range inodes {
			exported[in.Ino()] = true
		}
	}
	return x.ledger.ForExport(func(ino wire.Ino) bool { return exported[ino] }).Encode()
}

// Import takes that from an offer. It does no harm if the export then fails.
func (x *Absences) Import(m *wire.Export) error {
	c := &record.Claims{Floor: x.t.Store.Barrier()}
	if len(m.Claims) == 0 {
		x.olderAt = x.t.Env.Now
	} else {
		var err error
		if c, err = record.DecodeClaims(m.Claims); err != nil {
			return err
		}
	}
	if len(c.Absent) > 0 {
		x.t.Store.RaiseBarrier(m.Barrier) // changes from here on come after those fences
	}
	heirs := map[wire.Instance]uint64{}
	for _, s := range x.t.order {
		heirs[s.previous] = s.ID()
	}
	for i, a := range c.Absent {
		if own := x.Of(a.Instance.Nonce); own != nil {
			c.Absent[i] = claims.Merge(*own, &a)
		}
		c.Absent[i].Heir = cmp.Or(heirs[a.Instance], c.Absent[i].Heir, a.Heir)
	}
	if len(c.Absent)+x.Len() > 0 {
		x.commit(c)
	}
	return nil
}

// untracked reports whether an older rank may have given what s had to other clients.
func (x *Absences) untracked(s *Session) bool {
	t := x.t
	return x.olderAt != 0 && t.Env.Blocklisted(s.Instance) && (!t.Env.Active() || s.LastRenew < x.olderAt+t.Times.Silence())
}

// begin records a session that has been fenced, before others get anything of it.
func (x *Absences) begin(s *Session, fence wire.Epoch) {
	t, known := x.t, x.Of(s.ID())
	if known != nil && known.Local || t.fencedByOperator(s.Instance) {
		return
	}
	a := record.Absence{Instance: s.Instance, Mount: s.Mount(), Fence: fence,
		Awaited: t.Env.Wall.Sec + (s.LastRenew+t.Times.Autoclose()-t.Env.Now)/1e9}
	if t.Env.Blocklisted(s.Instance) { // another rank may have asked first, and all must agree
		a.Fence = cmp.Or(t.Env.OSDMap.Blocklist[s.Instance].Since, fence)
	}
	if s.untracked {
		a.Fence = 0
	}
	if a.Local = s.Done.Len() <= claims.MaxApplied; a.Local {
		a.Applied = slices.Clone(s.Done.Records())
	}
	if s.unrecovered {
		a.Inos = []record.InoRange{t.Host.BurnedInos()}
		a.Unknown = true
	} else {
		a.Inos = []record.InoRange{s.Inos}
		a.Locked, a.Unknown = t.Locks.LockedBy(s, claims.MaxListed)
	}
	a = claims.Merge(claims.Merge(a, known), x.ledger.InheritedBy(s.ID())) // it may not have finished a reclaim
	x.commit(&record.Claims{Absent: []record.Absence{a}})
}

// inherit lets s finish the work of its client's last session.
func (x *Absences) inherit(s *Session) {
	if old := x.Of(s.previous.Nonce); old != nil && old.Instance == s.previous {
		a := *old
		a.Heir = s.ID()
		x.commit(&record.Claims{Absent: []record.Absence{a}})
	}
}

// InheritedBy returns the evicted session whose work s may finish, or nil. An operator's fence is meant
// to stop that work for good.
func (x *Absences) InheritedBy(s *Session) *record.Absence {
	if a := x.ledger.InheritedBy(s.ID()); a != nil && !x.t.fencedByOperator(a.Instance) {
		return a
	}
	return nil
}

// End notes that the client of s has nothing more to reclaim.
func (x *Absences) End(s *Session) {
	s.previous = wire.Instance{}
	if a := x.ledger.InheritedBy(s.ID()); a != nil && x.t.Env.Active() {
		x.commit(&record.Claims{Ended: []uint64{a.Instance.Nonce}})
		x.t.checkAt(x.t.Env.Now)
	}
}

func (x *Absences) expire() {
	t := x.t
	if !t.Env.Active() {
		return
	}
	x.commit(x.ledger.Expired(t.Env.Wall.Sec))
	for _, ino := range x.ledger.Release(t.Env.Wall.Sec) {
		t.Host.Released(ino)
	}
}

// Keep keeps a deleted file while the client of an evicted session is expected back.
func (x *Absences) Keep(in *cache.Inode, session uint64) {
	x.commit(x.ledger.Keep(in.Ino(), session, x.t.Env.Wall.Sec))
}

// Keeps reports whether a deleted file must not be purged yet.
func (x *Absences) Keeps(in *cache.Inode) bool { return x.ledger.Keeps(in.Ino()) }

// BarrierOf returns the barrier at which a change by the client of a counts as made: before its fence,
// so that it ends the claims of earlier sessions but not its own. With nil it returns the present one.
func (x *Absences) BarrierOf(a *record.Absence) wire.Epoch {
	if !x.ledger.Stands(a) {
		return x.t.Store.Barrier()
	}
	return a.Fence - 1
}

// FenceOf returns the fence of the session whose work s finishes; 0 if s may reclaim nothing.
func (x *Absences) FenceOf(s *Session) wire.Epoch {
	if a := x.InheritedBy(s); x.ledger.Stands(a) {
		return a.Fence
	}
	return 0
}

// NoteLock precedes the grant of a file lock, and returns the stamp of that grant.
func (x *Absences) NoteLock(in *cache.Inode, lock wire.FileLock) journal.Pos {
	x.noted = max(x.noted, x.commit(x.ledger.Overdue(x.t.Env.Wall.Sec)))
	x.noted = max(x.noted, x.commit(x.ledger.Locked(in.Ino(), lock, x.t.Store.Barrier())))
	return x.noted
}

// WatchesLocks reports whether an absent client may claim a lock on the file.
func (x *Absences) WatchesLocks(in *cache.Inode) bool { return x.ledger.WatchesLocks(in.Ino()) }

// MayRelock reports whether s may take a lock of its client's evicted session again.
func (x *Absences) MayRelock(s *Session, in *cache.Inode, lock wire.FileLock) bool {
	a := x.InheritedBy(s)
	return x.ledger.Stands(a) && x.ledger.MayRelock(a, in.Ino(), lock)
}

// Claims reports whether an absent client may return with data or locks for a file.
func (x *Absences) Claims(in *cache.Inode) bool {
	writers := in.Rec.Abandoned()
	return x.ledger.AnyStanding(func(a *record.Absence) bool {
		wrote := writers.First != 0 && writers.First <= a.Fence && a.Fence <= writers.Last
		_, locked := slices.BinarySearch(a.Locked, in.Ino())
		return (wrote || locked) && !in.Rec.ChangedSince(a.Fence) && !x.t.fencedByOperator(a.Instance)
	})
}
