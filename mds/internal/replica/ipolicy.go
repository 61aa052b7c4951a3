package replica

import (
	"cmp"

	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// policyXattrs are the xattrs that apply to a directory's descendants.
var policyXattrs = []string{auditlog.Xattr, "ceph.dir.pin.distributed", "ceph.dir.pin.random", record.LayoutXattr}

// Ancestors replicates ipolicy, which guards a directory's location and pins. A rank has replicas
// of the ancestors of its subtrees, so paths and inherited pins need no messages. It reads them
// within a step and holds no lock, so an acknowledgement waits only for delegations.
type Ancestors struct {
	// AfterRecall runs fn once no delegation rests on a replica that is no longer readable.
	AfterRecall func(fn func())

	// OnChange is called when more may be known about the ancestors.
	OnChange func()
	Hooks    struct{ Lock func(wire.Ino) *locker.Lock }

	p       *protocol
	rules   bool
	recheck bool // rules may be outdated
	imports bool // the rank has had an imported subtree
}

// Lock returns the lock to xlock before in is renamed, removed or pinned; nil without replicas.
func (a *Ancestors) Lock(in *cache.Inode) *locker.Lock { return a.Hooks.Lock(in.Ino()) }

func (a *Ancestors) lock(ino wire.Ino) *locker.Lock {
	if o := a.p.originals[ino]; o != nil {
		return o.lock()
	}
	return nil
}

// LockBelow adds those locks for all of a subtree or fragment, which is to be exported.
func (a *Ancestors) LockBelow(set *locker.LockSet, root *cache.Inode) {
	below := a.p.Subtrees.Below(root.Ino())
	for _, o := range sorted(a.p.originals) {
		if in := a.p.Cache.Inode(o.ino); in != nil && below.Top(in) == root {
			set.X(o.lock())
		}
	}
}

// Published returns the value that replicas of a directory get; nil if it is not local.
func (a *Ancestors) Published(ino wire.Ino) *wire.Upper {
	in, table := a.p.localDir(ino), a.p.Subtrees
	if in == nil {
		return nil
	}
	v := &wire.Upper{At: a.p.Env.Rank, Pin: in.Rec.ExportPin(), Rules: xattrs(in, policyXattrs)}
	switch row, up := table.Get(ino), in.Parent(); {
	case ino == wire.RootIno || up == nil || in.IsStray():
	case row != nil:
		v.Up, v.Name, v.At = table.KnownDir(row.Parent), row.Name, row.Rank
	default:
		v.Up, v.Name = table.KnownDir(up.Ino()), in.Primary().Name()
		if v.Up != up.Ino() {
			v.At = table.Get(up.Ino()).Rank
		}
	}
	return v
}

// Value returns that value for another rank's directory; nil unless its replica is readable.
func (a *Ancestors) Value(ino wire.Ino) *wire.Upper {
	if r := a.p.replicas[ino]; r.readable() {
		return r.value.Policy
	}
	return nil
}

// Len counts the replicas.
func (a *Ancestors) Len() int { return len(a.p.replicas) }

// Each calls fn with every replica and its last value, by inode number.
func (a *Ancestors) Each(fn func(ino wire.Ino, auth wire.Rank, daemon wire.Instance, last wire.Upper)) {
	for _, r := range sorted(a.p.replicas) {
		fn(r.ino, r.auth, r.daemon, *cmp.Or(r.value.Policy, &wire.Upper{}))
	}
}

// MayHaveRules is false if no ancestor on another rank has an ephemeral pin.
func (a *Ancestors) MayHaveRules() bool {
	if a.recheck {
		a.rules, a.recheck = false, false
		a.p.Env.Work(len(a.p.replicas))
		for ino, r := range a.p.replicas {
			v := a.Value(ino)
			a.rules = a.rules || v == nil || !r.lock().Steady() || len(v.Rules) > 0 || a.missing(v.Up)
		}
	}
	return a.rules
}

func (a *Ancestors) traits(*original) locker.Traits { return 0 }
func (a *Ancestors) absorb(*original) bool          { return true }

func (a *Ancestors) fill(o *original, _ wire.Rank, m *wire.DirLock) journal.Pos {
	if !carriesValue(m) {
		return 0
	}
	m.Policy = a.Published(o.ino)
	return a.p.Log.End()
}

// admit refuses during a change that took its locks while there was no replica, such as a prepared
// rename.
func (a *Ancestors) admit(in *cache.Inode, grant func()) {
	if !in.Lock[cache.LockLink].Held(locker.X) && !in.Lock[cache.LockXattr].Held(locker.X) {
		grant()
	}
}

func (a *Ancestors) updated(r *replica) {
	if r.id == 0 {
		a.rules, a.recheck = true, false
		a.p.maintainIn(RetryNs)
		return
	}
	if v := a.Value(r.ino); v != nil {
		a.discover(v.Up, v.At)
	}
	a.changed()
}

func (a *Ancestors) changed() {
	a.recheck = true
	a.OnChange()
}

func (a *Ancestors) missing(ino wire.Ino) bool {
	return ino != 0 && a.p.replicas[ino] == nil && a.p.localDir(ino) == nil
}

// discover asks, or asks again, for a directory that was last seen at a rank. Its parent follows in
// updated.
func (a *Ancestors) discover(ino wire.Ino, at wire.Rank) {
	answers := func(n wire.Rank) bool { return n != wire.NoRank && n != a.p.Env.Rank && !a.p.Env.Stopped(n) }
	switch r := a.p.replicas[ino]; {
	case ino == 0 || a.p.localDir(ino) != nil || r != nil && r.id != 0:
	case !answers(at): // it was exported or trimmed since
		a.p.Locate(ino, func(p subtree.Place) {
			if p.Inode != nil {
				a.changed()
			} else if answers(p.Rank) {
				a.discover(ino, p.Rank)
			}
		})
	default:
		a.p.seek(ino, at)
	}
}

func (a *Ancestors) subtreeChanged(row *subtree.Row) {
	// An export matters too: it may take away the parent of an imported subtree.
	if a.imports = a.imports || row.Is(record.Imported); !a.imports {
		return
	}
	a.rules, a.recheck = true, false
	a.p.maintainIn(RetryNs)
	switch {
	case !a.p.Env.Active() || a.p.Subtrees.Len() == 0: // a rank that stops must not be waited for
		a.p.maintainIn(0)
	case row.Is(record.Imported):
		a.p.m.later(func() { a.discover(row.Parent, row.Rank) })
	}
}

// maintain asks for the ancestors that are missing, and releases all other replicas.
func (a *Ancestors) maintain() {
	needed := map[wire.Ino]bool{0: true}
	for _, row := range a.p.Subtrees.Sorted() {
		ino, at := row.Parent, row.Rank
		for row.State == record.Imported && !needed[ino] && a.p.localDir(ino) == nil {
			needed[ino] = true
			a.discover(ino, at)
			if r := a.p.replicas[ino]; r != nil && r.id != 0 && r.value.Policy != nil {
				ino, at = r.value.Policy.Up, r.value.Policy.At
			} else {
				a.p.maintainIn(RetryNs)
			}
		}
	}
	for _, r := range sorted(a.p.replicas) {
		if !needed[r.ino] {
			r.release()
		}
	}
	a.changed()
}
