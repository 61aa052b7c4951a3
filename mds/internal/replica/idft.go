package replica

import (
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// FragTrees replicates idft, which guards the list of a directory's exported fragments. With it a
// rank renames between fragments without asking the directory's rank. A fragment that moves takes
// the lock to mix, where it stays for further moves until a replica needs to read.
//
// A migration does not wait for the wrlock, so a replica can be one message behind. The rank that it
// names then refuses the rename, which restarts.
type FragTrees struct{ p *protocol }

// Lookup returns the fragment of another rank's directory that has a name. If the result is zero,
// the caller must ask the directory's rank this time.
func (t *FragTrees) Lookup(dir wire.Ino, name string) wire.Lead {
	r := t.p.replicas[dir]
	if r == nil || r.id == 0 {
		if auth := t.authOf(dir); auth != t.p.Env.Rank {
			t.p.seek(dir, auth)
		}
		return wire.Lead{}
	}
	var set locker.LockSet
	defer set.Release(t.p.Engine)
	set.Rd(r.lock())
	if held, _ := set.Acquire(t.p.Engine); held {
		cookie := wire.NameCookie(name)
		for _, f := range r.value.Frags {
			if f.Frag.Has(cookie) && f.Frag.Ino >= wire.FirstFreeIno && f.Rank >= 0 && f.Rank < wire.MaxRanks {
				return wire.Lead{Ino: f.Frag.Ino, Type: record.ModeDir, At: f.Rank}
			}
		}
	}
	return wire.Lead{}
}

// authOf returns the rank of a directory that has a fragment here, or else this rank.
func (t *FragTrees) authOf(dir wire.Ino) wire.Rank {
	if frags := t.p.Subtrees.ImportedFrags(dir); len(frags) > 0 {
		return t.p.Subtrees.Get(frags[0]).Rank
	}
	return t.p.Env.Rank
}

func (t *FragTrees) fragMoved(dir wire.Ino) {
	t.p.maintainIn(0)
	t.p.m.later(func() {
		if o := t.p.originals[dir]; o != nil && o.set.Len() == 0 {
			o.withLock(o.set.Wr, func() {}) // the subtree table has the change already
		}
	})
}

func (t *FragTrees) traits(*original) locker.Traits { return locker.Boundary }
func (t *FragTrees) updated(*replica)               {}

func (t *FragTrees) admit(in *cache.Inode, grant func()) {
	t.p.Cache.WhenFragsKnown(t.p.Cache.DirOf(in), func() {
		if t.p.localDir(in.Ino()) == in {
			grant()
		}
	})
}

func (t *FragTrees) absorb(o *original) bool {
	in := InodeOf(o)
	if in == nil || t.p.Cache.DirOf(in).FragsKnown() {
		return true
	}
	t.p.Cache.WhenFragsKnown(in.Dir(), func() { t.p.Engine.Touch(o.lock()) })
	return false
}

func (t *FragTrees) fill(o *original, _ wire.Rank, m *wire.DirLock) journal.Pos {
	if in := InodeOf(o); in != nil && carriesValue(m) {
		m.Frags = t.p.Subtrees.ForeignFrags(in.Dir())
		return t.p.Log.End()
	}
	return 0
}

func (t *FragTrees) maintain() {
	for _, r := range sorted(t.p.replicas) {
		if t.authOf(r.ino) != r.auth {
			r.release()
		}
	}
}
