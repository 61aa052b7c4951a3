package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// fragHost implements dirfrag.Host.
type fragHost struct {
	*Rank
	*update.Journal
}

func (r fragHost) Limits() dirfrag.Limits {
	return dirfrag.Limits{Split: r.cfg.DirSplit, Merge: r.cfg.DirMerge}
}
func (r fragHost) Frozen(d *cache.Dir) bool        { return r.subtrees.FrozenBy(d.Inode()) != nil }
func (r fragHost) FragExporting(d *cache.Dir) bool { return r.subtrees.FragExporting(d) }
func (r fragHost) IndexShared() bool               { return r.env.HadOthers() }
func (r fragHost) Wall() wire.Time                 { return r.env.Wall }

func (r fragHost) Range(d *cache.Dir) (begin, end uint64) {
	if t := r.subtrees.FragRow(d.Inode()); t != nil {
		begin, _ = cache.FragNumber(t.Name)
	}
	return begin, subtree.FragEnd(d.Inode()) >> cache.FragShift
}

// RemoveFrags has them purged like any directory. A client that knows the number of one from when
// another rank had it gets ESTALE (dirOfRequest).
func (r fragHost) RemoveFrags(d *cache.Dir, frags ...*cache.Inode) {
	ent := r.updates.Begin()
	for _, in := range frags {
		r.names.Unlink(ent, in.Primary(), in)
		r.strays.Consider(in)
	}
	d.Header.Frags = uint32(len(d.Frags()))
	ent.AddHeader(d)
	r.updates.Submit(ent)
}

// tendFrags continues splits and merges, also during client replay, whose requests may wait for one.
func (r *Rank) tendFrags() {
	if r.frags.Idle() || r.env.State != stateActive && r.env.State != stateClientReplay || r.log.Draining() {
		return
	}
	moved := r.frags.MoveBatch(r.log.Durable(), r.full())
	r.settle()
	if !moved && !r.full() && r.env.State == stateActive {
		r.frags.Reshape()
	}
}

// dissolve makes an empty directory whole, so that it can be removed.
func (r *Rank) dissolve(q *request.Request, in *cache.Inode) errno.Code {
	d := in.Dir()
	r.stopSpread(in.Ino())
	if x := r.subtrees.FrozenBy(in); x != nil { // frozen: it may be another rank's in a moment
		if e := q.AwaitExport(x); e != ok {
			return e
		}
	}
	var bare []*cache.Dentry
	for _, f := range d.Frags() {
		if f.IsForeignFrag() {
			if x := r.subtrees.Export(in.Ino()); x != nil && x.Req != q.ID() {
				return q.AwaitExport(x) // its parts go before it, and do not come back meanwhile
			}
			return r.wantBack(q, f) // its rank says whether it is empty
		}
		if f.Inode() != nil && f.Inode().Frozen {
			return q.AwaitExport(r.subtrees.Export(f.Ino()))
		}
		if f.Inode() == nil {
			bare = append(bare, f)
		}
	}
	if len(bare) > 0 { // all at once: one by one, each could push another out of a full cache
		r.cache.LoadInodes(bare, q.Waker())
		return q.Park("inodes are being read")
	}
	r.frags.Dissolve(d)
	return ok
}
