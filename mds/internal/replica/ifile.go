package replica

import (
	"math"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// DirCaps are the caps that cover all entries of a directory.
const DirCaps = caps.FileShared | caps.LinkShared

// Never precedes all times.
var Never = wire.Time{Sec: math.MinInt64}

// FragStats replicates ifile of a directory with fragments on several ranks. In mix, each rank
// changes its own entries without messages. In sync, the auth rank knows all counts and times, and
// clients may hold Fs. A rank's own entries are also under their inode's ifile, as in any directory.
type FragStats struct {
	Hooks struct {
		FragLock func(*subtree.Row) *locker.Lock
		Clients  func(wire.Ino) []*caps.Record
		Receive  func(wire.Rank, wire.Instance, *wire.DirLock)
	}
	p     *protocol
	quiet func() bool
}

func (f *FragStats) exported(ino wire.Ino) bool { return len(f.p.Subtrees.ExportedFrags(ino)) > 0 }

// Distributed reports whether other ranks have, or are about to get, fragments of in.
func (f *FragStats) Distributed(in *cache.Inode) bool {
	return in.IsDir() && (in.Dir() != nil && in.Dir().ForeignFrags() > 0 || f.exported(in.Ino()))
}

// Lock returns the lock to wrlock for a change of entries in a directory or an imported fragment,
// or nil. Recovery needs none, because it ends before any replica is confirmed.
func (f *FragStats) Lock(dir *cache.Inode) *locker.Lock {
	switch row := f.p.Subtrees.FragRow(dir); {
	case !f.p.Env.Active():
	case row != nil:
		return f.Hooks.FragLock(row)
	case f.exported(dir.Ino()):
		return f.original(dir.Ino()).lock()
	}
	return nil
}

func (f *FragStats) fragLock(row *subtree.Row) *locker.Lock {
	if f.p.Subtrees.Apart(row) {
		return f.original(row.Parent).lock()
	}
	return f.replica(row.Parent).lock()
}

func (f *FragStats) replica(ino wire.Ino) *replica {
	if r := f.p.replicas[ino]; r != nil {
		return r
	}
	return f.p.newReplica(ino)
}

func (f *FragStats) original(ino wire.Ino) *original {
	o := f.p.original(ino)
	if r := f.p.replicas[ino]; r != nil {
		o.former = r
		r.release()
	}
	return o
}

// ReadLock returns the lock to rdlock for a directory's counts and times, or nil. If not ready,
// the caller must Wait.
func (f *FragStats) ReadLock(in *cache.Inode) (l *locker.Lock, ready bool) {
	if !f.exported(in.Ino()) {
		return nil, true
	}
	o := f.original(in.Ino())
	return o.lock(), f.ready(o)
}

// Wait calls fn when ReadLock is ready.
func (f *FragStats) Wait(in *cache.Inode, fn func()) {
	o := f.original(in.Ino())
	o.waiters.Wait(fn)
}

// Awaits returns a rank whose fragments of a directory are not counted yet, or NoRank.
func (f *FragStats) Awaits(ino wire.Ino) wire.Rank {
	o := f.p.originals[ino]
	for _, row := range f.p.Subtrees.ExportedFrags(ino) {
		if o == nil || row.State != record.Exported || !o.confirmedBy(row.Rank) {
			return row.Rank
		}
	}
	return wire.NoRank
}

func (o *original) draining() bool { return o.former != nil && o.former.lock().Held(locker.Wr) }

func (f *FragStats) ready(o *original) bool {
	return o != nil && !o.stale && !o.draining() && f.Awaits(o.ino) == wire.NoRank
}

// Exact reports whether the counts and times of in may be shown without a lock.
func (f *FragStats) Exact(in *cache.Inode) bool {
	if !f.exported(in.Ino()) {
		return true
	}
	o := f.p.originals[in.Ino()]
	return f.ready(o) && locker.Readable(o.lock(), 0)
}

// Remote returns the other ranks' share of them.
func (f *FragStats) Remote(in *cache.Inode) wire.FragStat {
	sum := wire.FragStat{Mtime: Never, Ctime: Never}
	if o := f.p.originals[in.Ino()]; o != nil && f.exported(o.ino) {
		for _, h := range o.holders {
			if h.confirmed {
				sum.Add(h.stat)
			}
		}
	}
	return sum
}

// AddTo adds that share to the attributes of in.
func (f *FragStats) AddTo(in *cache.Inode, a *wire.Attr) {
	if f.exported(in.Ino()) {
		s := f.Remote(in)
		a.Size += s.Entries
		a.Nlink += uint32(s.Subdirs)
		a.Change += s.Change
		a.Mtime, a.Ctime = wire.MaxTime(a.Mtime, s.Mtime), wire.MaxTime(a.Ctime, s.Ctime)
	}
}

// Allowed returns which of DirCaps a client may hold on a distributed directory.
func (f *FragStats) Allowed(in *cache.Inode, client uint64) caps.Bits {
	switch o, rec := f.p.originals[in.Ino()], in.Caps.Get(client); {
	case o == nil || f.p.Subtrees.FragFrozen(in) || locker.Allowed(o, client)&caps.FileShared == 0:
	case f.ready(o):
		return DirCaps
	case rec != nil: // it may keep them, because no rank writes before they are back
		return rec.Issued & DirCaps
	}
	return 0
}

// InodeOf returns the directory whose caps a replicated lock governs, or nil.
func InodeOf(obj locker.Object) *cache.Inode {
	if o, is := obj.(*original); is {
		return o.p.localDir(o.ino)
	}
	return nil
}

// CapsChanged lets a gather see that caps on in have ended.
func (f *FragStats) CapsChanged(in *cache.Inode) {
	for _, o := range f.p.m.gathering {
		if o.ino == in.Ino() {
			f.p.Engine.Touch(o.lock())
		}
	}
}

// QuietEnded lets the locks leave sync.
func (f *FragStats) QuietEnded() { f.p.maintainIn(0) }

// clients is empty once all fragments are back, because the inode's own lock then governs the caps.
func (f *FragStats) clients(ino wire.Ino) []*caps.Record {
	if in := f.p.localDir(ino); in != nil && f.exported(ino) {
		return in.Caps.All()
	}
	return nil
}

// Clients and Client matter only for ifile, the one replicated lock that governs a cap.
func (o *original) Clients() int { return len(o.p.m.FragStats.Hooks.Clients(o.ino)) }

func (o *original) Client(i int) locker.ClientCaps {
	rec := o.p.m.FragStats.Hooks.Clients(o.ino)[i]
	return locker.ClientCaps{Client: rec.Client, Issued: rec.Issued & caps.FileShared}
}

// SampleClients and IssuedTo spare the lock engine a visit to each cap. It asks only if there are many.
func (o *original) SampleClients() (list []locker.ClientCaps) {
	for _, rec := range InodeOf(o).Caps.Sample() {
		list = append(list, locker.ClientCaps{Client: rec.Client, Issued: rec.Issued & caps.FileShared})
	}
	return list
}

func (o *original) IssuedTo(client uint64) caps.Bits {
	return InodeOf(o).IssuedTo(client) & caps.FileShared
}

func (f *FragStats) traits(*original) locker.Traits {
	if f.quiet() {
		return locker.Boundary | locker.ReadOnly
	}
	return locker.Boundary
}

func (f *FragStats) absorb(*original) bool                                { return true }
func (f *FragStats) fill(*original, wire.Rank, *wire.DirLock) journal.Pos { return 0 }

func (f *FragStats) fragMoved(dir wire.Ino) {
	if o := f.p.originals[dir]; o != nil {
		o.stale = true
	}
	f.p.maintainIn(0)
}

func (f *FragStats) maintain() {
	for _, ino := range f.p.Subtrees.Distributed() {
		f.original(ino)
	}
	for _, o := range sorted(f.p.originals) {
		if o.stale {
			o.stale = false
			o.dropAll()
		}
		for _, row := range f.p.Subtrees.ExportedFrags(o.ino) {
			if !f.p.Subtrees.Apart(row) {
				o.enlist(row.Rank)
			}
		}
		f.wake(o)
		if o.draining() || !f.exported(o.ino) && !o.forgetIfUnused() {
			f.p.maintainIn(RetryNs / 100)
		}
		f.p.Engine.Touch(o.lock())
	}
	for _, r := range sorted(f.p.replicas) {
		if !f.hasFrags(r.ino) {
			r.release()
		}
	}
}

func (f *FragStats) hasFrags(dir wire.Ino) bool {
	return len(f.p.Subtrees.ImportedFrags(dir)) > 0 || f.p.Subtrees.ImportingFrag(dir, false) != nil
}

func (f *FragStats) wake(o *original) {
	if f.ready(o) {
		f.p.m.deferred = append(f.p.m.deferred, o.waiters...)
		o.waiters = nil
	}
}

func (f *FragStats) confirmed(o *original) {
	if in := InodeOf(o); in != nil {
		f.p.Engine.Reissue(in)
	}
	f.wake(o)
}

// accept ignores a grant while the ranks disagree on who has the directory or its fragments.
func (f *FragStats) accept(from wire.Rank, m *wire.DirLock) *replica {
	foreign := func(ino wire.Ino) bool { return f.p.Subtrees.Get(ino).Rank != from }
	if o := f.p.originals[m.Ino]; o != nil && !o.lock().Idle() || f.exported(m.Ino) || !f.hasFrags(m.Ino) ||
		slices.ContainsFunc(f.p.Subtrees.ImportedFrags(m.Ino), foreign) {
		return nil
	}
	if r := f.replica(m.Ino); r.auth != from || r.id < m.ID {
		return r
	}
	return nil
}

func (f *FragStats) collect(r *replica, done func(wire.FragStat, journal.Pos)) {
	if row := f.p.Subtrees.ImportingFrag(r.ino, false); row != nil {
		row.Wait(func() { f.collect(r, done) })
		return
	}
	// What is cached stays so during a read, or a full cache would drop it to make room for the next.
	var read []*cache.Inode
	keep := func() {
		for _, in := range read {
			in.Pin()
		}
	}
	again := func() {
		f.collect(r, done)
		for _, in := range read {
			f.p.Cache.Unpin(in)
		}
	}
	sum, after := wire.FragStat{Mtime: Never, Ctime: Never}, journal.Pos(0)
	for _, ino := range f.p.Subtrees.ImportedFrags(r.ino) {
		in := f.p.localDir(ino)
		if in == nil {
			keep()
			f.p.Open(ino, func(*cache.Inode) { again() })
			return
		}
		read = append(read, in)
		if !f.p.HasHeader(in, again) {
			keep()
			return
		}
		h := &in.Dir().Header
		sum.Add(wire.FragStat{Entries: h.Entries, Subdirs: h.Subdirs, Change: h.Change, Mtime: h.Mtime, Ctime: h.Ctime})
		after = max(after, in.Stamp.For(0), in.ContentsStamp.For(0))
	}
	done(sum, after)
}
