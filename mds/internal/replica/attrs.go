package replica

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// inheritedXattrs are the xattrs of a directory that affect new entries.
var inheritedXattrs = slices.Concat(policyXattrs, []string{wire.InodeFlagsXattr, "system.posix_acl_default"})

// Attrs writes a directory's mode, owner, inherited xattrs and an explicit mtime through to its
// exported fragments. Unlike replicas these are journaled there, so that creates continue while the
// directory's rank fails over.
type Attrs struct {
	// OnChange is called with a local fragment that has taken new attributes.
	OnChange func(*cache.Inode)

	deps   Deps
	m      *Manager
	pushes []*Push
	due    timer.Timer
}

// Push is one change on its way to the fragments.
type Push struct {
	dir   wire.Ino
	attrs *wire.PartAttrs
	seq   uint64         // 0: a fragment has moved, so it starts again
	left  []*subtree.Row // not acknowledged
	done  func()
}

// Done reports whether all fragments have the change.
func (x *Push) Done() bool { return x.done == nil }

// Awaits returns a rank that has not acknowledged it, or NoRank.
func (x *Push) Awaits() wire.Rank {
	if len(x.left) == 0 {
		return wire.NoRank
	}
	return x.left[0].Rank
}

func xattrs(in *cache.Inode, names []string) (list []wire.KV) {
	for _, name := range names {
		if val, has := in.Rec.Xattr(name); has {
			list = append(list, wire.KV{Key: name, Val: val})
		}
	}
	return list
}

func attrsOf(dir *cache.Inode) *wire.PartAttrs {
	v := &dir.Rec
	return &wire.PartAttrs{Mode: v.Mode, UID: v.UID, GID: v.GID, Xattrs: xattrs(dir, inheritedXattrs)}
}

// Inherit gives a fragment the attributes of its directory.
func Inherit(frag, dir *cache.Inode) { setAttrs(frag, attrsOf(dir)) }

func setAttrs(frag *cache.Inode, a *wire.PartAttrs) {
	v, end, exported := &frag.Rec, subtree.FragEnd(frag), subtree.WasFrag(frag)
	v.Mode, v.UID, v.GID, v.Xattrs = a.Mode, a.UID, a.GID, nil
	if exported {
		subtree.SetFragEnd(frag, end)
	}
	for _, x := range a.Xattrs {
		v.Xattrs = xattr.Set(v.Xattrs, x.Key, x.Val)
	}
	if a.SetMtime {
		frag.Dir().Header.Mtime = a.Mtime
	}
}

// Push sends the attributes of dir, and calls done when all fragments have them. The caller keeps
// its locks until then. Without exported fragments it returns nil.
func (a *Attrs) Push(dir *cache.Inode, mtime bool, done func()) *Push {
	if !a.m.FragStats.exported(dir.Ino()) {
		return nil
	}
	x := &Push{dir: dir.Ino(), attrs: attrsOf(dir), done: done}
	if mtime {
		x.attrs.SetMtime, x.attrs.Mtime = true, dir.Dir().Header.Mtime
	}
	a.pushes = append(a.pushes, x)
	a.send(x)
	return x
}

func (a *Attrs) send(x *Push) {
	d := &a.deps
	if x.seq == 0 {
		x.seq, x.left = d.Env.NewID(), slices.Clone(d.Subtrees.ExportedFrags(x.dir))
		in := d.Cache.Inode(x.dir)
		if x.attrs.SetMtime && in != nil && in.Dir() != nil && in.Dir().Header.Mtime != x.attrs.Mtime {
			in.Dir().Header.Mtime = x.attrs.Mtime // a fragment has returned with its own
			e := d.Updates.Begin()
			e.AddHeader(in.Dir())
			d.Updates.Submit(e)
		}
	}
	for _, row := range x.left {
		if !d.Subtrees.Apart(row) {
			d.Peers.Send(row.Rank, d.Log.End(), &wire.PartAsk{Ino: row.Ino, Seq: x.seq, Set: x.attrs})
		}
	}
	d.Env.Timers.Advance(&a.due, d.Env.Now+RetryNs)
	a.finish(x)
}

func (a *Attrs) finish(x *Push) {
	if len(x.left) > 0 {
		return
	}
	if o := a.m.FragStats.p.originals[x.dir]; o != nil && x.attrs.SetMtime {
		for _, h := range o.holders {
			h.stat.Mtime = x.attrs.Mtime
		}
	}
	a.pushes = slices.DeleteFunc(a.pushes, func(y *Push) bool { return y == x })
	a.m.later(x.done)
	x.done = nil
}

func (a *Attrs) run() bool {
	if !a.due.Due(a.deps.Env.Now) {
		return false
	}
	a.deps.Env.Timers.Stop(&a.due)
	for _, x := range slices.Clone(a.pushes) {
		a.send(x)
	}
	return true
}

func (a *Attrs) fragMoved(dir wire.Ino) {
	for _, x := range a.pushes {
		if x.dir == dir {
			x.seq = 0
			a.deps.Env.Timers.Set(&a.due, a.deps.Env.Now)
		}
	}
}

// onAck ignores a rank that has lost the fragment, because that move restarts the push.
func (a *Attrs) onAck(from wire.Rank, m *wire.PartSays) {
	for _, x := range slices.Clone(a.pushes) {
		if x.seq == m.Seq && m.Seq != 0 && m.Errno == 0 {
			x.left = slices.DeleteFunc(x.left, func(r *subtree.Row) bool { return r.Ino == m.Ino && r.Rank == from })
			a.finish(x)
		}
	}
}

// peerUp also refreshes all fragments at the rank, since a crash may have interrupted a push.
func (a *Attrs) peerUp(to wire.Rank) {
	d := &a.deps
	for _, x := range slices.Clone(a.pushes) {
		a.send(x)
	}
	for _, row := range d.Subtrees.Sorted() {
		if row.Rank == to && d.Subtrees.IsExportedFrag(row) {
			d.Open(row.Parent, func(in *cache.Inode) {
				if in != nil && d.Log.Writable() {
					d.Peers.Send(to, d.Log.End(), &wire.PartAsk{Ino: row.Ino, Set: attrsOf(in)})
				}
			})
		}
	}
}

func (a *Attrs) onPush(from wire.Rank, m *wire.PartAsk) {
	d, again := &a.deps, func() { a.onPush(from, m) }
	if m.Set == nil {
		d.Env.Errorf("mds.%d sent no attributes for fragment %v", from, m.Ino)
		return
	}
	d.Open(m.Ino, func(in *cache.Inode) {
		switch row := d.Subtrees.Get(m.Ino); {
		case row.Is(record.Importing):
			row.Wait(again)
		case in == nil || d.Subtrees.FragRow(in) == nil: // the sender will see it move
		case d.Subtrees.FrozenBy(in) != nil:
			d.Subtrees.FrozenBy(in).Wait(again)
		case d.HasHeader(in, again):
			if m.Seq == 0 || m.Seq > row.AttrSeq { // a duplicate would undo a later mtime
				row.AttrSeq = max(row.AttrSeq, m.Seq)
				setAttrs(in, m.Set)
				e := d.Updates.Begin()
				e.AddInode(in)
				e.AddHeader(in.Dir())
				d.Updates.Submit(e)
				a.OnChange(in)
			}
			d.Peers.Send(from, d.Log.End(), &wire.PartSays{Ino: m.Ino, Seq: m.Seq})
		}
	})
}
