// Package namespace has the changes to the tree that operations, transactions and migrations share.
// Each keeps the statistics right and adds what it touched to a journal entry.
//
// An inode is embedded in its primary dentry. With its second link, or when its only link goes to
// another rank, it moves to a links directory and all its links become remote. A file never moves
// back (5.1). With its last unlink it moves to a stray directory.
package namespace

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// Tree changes a rank's namespace.
type Tree struct {
	*subtree.Locator
	Log      *mdlog.Log
	Updates  *update.Journal
	Inos     *inonum.Table
	Stats    *rstat.Tracker
	Replicas *replica.Manager
	Arrivals Arrivals

	// Unlinked reports that in has lost its last link, which was in dir if that is not nil.
	Unlinked func(in, dir *cache.Inode)
	// Dissolve removes the fragments of a directory that has no local entry.
	Dissolve func(q *request.Request, dir *cache.Inode) errno.Code
}

// Bind links a null dentry to in.
func (t *Tree) Bind(ent *update.Entry, dn *cache.Dentry, kind record.Kind, in *cache.Inode) {
	t.Cache.Bind(dn, kind, in)
	t.Stats.Count(dn, +1)
	ent.AddDentry(dn)
}

// Unbind makes a dentry null.
func (t *Tree) Unbind(ent *update.Entry, dn *cache.Dentry) {
	t.Arrivals.leaving(dn, t.Env.Now)
	t.Stats.Count(dn, -1)
	t.Cache.Unbind(dn)
	ent.AddDentry(dn)
}

// RemovePrimary unbinds the primary dentry of in, if it has one.
func (t *Tree) RemovePrimary(ent *update.Entry, in *cache.Inode) {
	if dn := in.Primary(); dn != nil {
		t.Unbind(ent, dn)
	}
}

// AddPrimary moves in to a stray or links directory. Its name there needs no read: an inode has only
// one primary dentry.
func (t *Tree) AddPrimary(ent *update.Entry, in *cache.Inode, d *cache.Dir) {
	t.RemovePrimary(ent, in)
	t.Bind(ent, t.Cache.Dentry(d, cache.StrayName(in.Ino())), record.Primary, in)
}

// MakeRemote moves a file to its links directory, and makes its only link a remote one.
func (t *Tree) MakeRemote(ent *update.Entry, in *cache.Inode) {
	old := in.Primary()
	counted := old.Counted()
	t.Arrivals.leaving(old, t.Env.Now)
	t.Cache.Unbind(old)
	ent.AddDentry(old)
	t.AddPrimary(ent, in, t.Cache.LinksDir(in.Ino()))
	t.Cache.Bind(old, record.Remote, in)
	in.Rec.Backs = []record.Backpointer{t.Subtrees.Backpointer(old)}
	old.Dir().SubRstat(counted) // they become the link's charge
	t.Stats.Charge(old, in)
	t.Stats.CountChange(old.Dir())
}

// Unlink removes the link dn of in.
func (t *Tree) Unlink(ent *update.Entry, dn *cache.Dentry, in *cache.Inode) {
	if dn.Kind() == record.Remote {
		t.Stats.LoseCharge(in, dn)
		in.Rec.RemoveBack(t.Subtrees.Backpointer(dn))
	}
	t.Unbind(ent, dn)
	Touch(in, t.Env.Wall)
	in.Rec.Nlink--
	ent.NoteLinks(in)
	if in.Rec.Nlink > 0 {
		ent.AddDentry(in.Primary())
		return
	}
	t.Unlinked(in, dn.Parent())
	t.AddPrimary(ent, in, t.Cache.StrayDir(in.Ino()))
}

// Touch records a change of an inode's links.
func Touch(in *cache.Inode, now wire.Time) {
	in.Rec.Ctime = wire.NextCtime(in.Rec.Ctime, now)
	in.Rec.Change++
}

// TouchDir records a change of a directory's entries.
func (t *Tree) TouchDir(d *cache.Dir) { t.TouchDirAt(d, t.Env.Wall) }

// TouchDirAt is TouchDir for a change that was made at another time.
func (t *Tree) TouchDirAt(d *cache.Dir, when wire.Time) {
	var latest wire.Time // a fragment's may be ahead of its directory's, if a client's clock is behind
	for at := d; at != nil; at = at.FragOf() {
		h := &at.Header
		h.Mtime, h.Ctime = when, wire.NextCtime(h.Ctime, when)
		latest = wire.MaxTime(latest, h.Ctime)
		h.RCtime = wire.MaxTime(h.RCtime, latest)
		h.Change++
	}
	t.Stats.CountChange(d)
}

// IndexSoon writes the index entry of a directory that has moved, for other ranks to find it.
func (t *Tree) IndexSoon(in *cache.Inode) {
	if in.IsDir() && in.Primary() != nil && t.Env.HadOthers() {
		t.Cache.WhenIndexed(in.Primary(), func() {})
	}
}

// Full reports whether the OSDs' remaining space is kept for deletions.
func (t *Tree) Full() bool { return t.Log.Full() }
