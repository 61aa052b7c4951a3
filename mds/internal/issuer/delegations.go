package issuer

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Delegations tracks the directories on which Fx is issued. Their holders change entries, and the
// inodes embedded in them, before the rank hears of it (D1).
type Delegations struct {
	caps    *Caps
	dirs    []*cache.Inode // also some whose delegation has ended
	pruneAt int
	recalls []delegationRecall
}

type delegationRecall struct {
	dirs []*cache.Inode
	done func()
}

// Delegate returns the cap that has Fx on a directory, or nil. dir may be nil or a file.
func Delegate(dir *cache.Inode) *caps.Record {
	if dir == nil || dir.Caps.LonerOf() == 0 || !dir.IsDir() { // the holder stays the loner (SO1)
		return nil
	}
	if rec := dir.Caps.Get(dir.Caps.LonerOf()); rec.Issued.Has(caps.FileExcl) {
		return rec
	}
	return nil
}

// Embedded reports whether a delegation of its parent would cover in.
func (c *Caps) Embedded(in *cache.Inode) bool {
	parent := in.Parent()
	return parent != nil && !parent.IsSystem() && (!in.IsDir() || !c.FragStats.Distributed(in))
}

// Grant adds Fx to the cap of s, if ifile allows it and no recall is waiting. A reply must show it.
func (d *Delegations) Grant(dir *cache.Inode, s *sessions.Session) bool {
	rec := dir.Caps.Get(s.ID())
	switch {
	case rec == nil || rec.Revoking() || rec.Stale || !rec.Pending.Has(caps.FileShared):
		return false
	case rec.Pending.Has(caps.FileExcl):
		return true
	case d.awaited(dir) || !dir.Lock[cache.LockFile].Idle() || !d.caps.allowed(dir, rec).Has(caps.FileExcl):
		return false
	}
	rec.Show(caps.FileExcl)
	dir.Caps.Note(rec)
	d.add(dir)
	return true
}

// Imply records the cap that s has assumed on the inode of its asynchronous request.
func (d *Delegations) Imply(in *cache.Inode, s *sessions.Session, m *wire.Request) {
	c, implied := d.caps, m.ImpliedCap()
	rec := c.Ensure(in, s)
	rec.ID, rec.MaxSize, rec.Wanted = implied.ID, implied.MaxSize, m.Want&Issuable(in)
	rec.Show(implied.Pending)
	in.Caps.Note(rec)
	if implied.Pending.Has(caps.FileExcl) {
		excl, _ := locker.IFile.Table().State("excl")
		in.SetLoner(s.ID())
		c.Engine.Set(&in.Lock[cache.LockFile], excl)
	}
	if in.IsDir() {
		d.add(in)
		if Delegate(in.Parent()).Revoking() { // else a recall of a subtree might never end
			d.Revoke(in)
		}
	}
}

func (d *Delegations) add(dir *cache.Inode) {
	if d.dirs = append(d.dirs, dir); len(d.dirs) > d.pruneAt {
		d.prune()
	}
}

func (d *Delegations) prune() {
	d.dirs = slices.DeleteFunc(d.dirs, func(dir *cache.Inode) bool { return Delegate(dir) == nil })
	slices.SortFunc(d.dirs, func(a, b *cache.Inode) int { return cmp.Compare(a.Ino(), b.Ino()) })
	d.dirs = slices.Compact(d.dirs)
	d.pruneAt = 2*len(d.dirs) + 64
}

// All lists the delegated directories.
func (d *Delegations) All() []*cache.Inode {
	d.prune()
	return slices.Clone(d.dirs)
}

// Below lists the delegated directories that may be at or below any of the given ones.
func (d *Delegations) Below(roots ...wire.Ino) (list []*cache.Inode) {
	d.prune()
	below := d.caps.Subtrees.Below(roots...)
	for _, dir := range d.dirs {
		if !below.Top(dir).IsSystem() { // a root, or a stub whose ancestors are unknown
			list = append(list, dir)
		}
	}
	return list
}

// Revoke takes Fx back, if it is issued.
func (d *Delegations) Revoke(dir *cache.Inode) {
	if rec := Delegate(dir); rec != nil {
		d.caps.tell(d.caps.Sessions.Find(rec.Client), dir, rec, rec.Pending&^caps.FileExcl)
	}
}

// Recall revokes the delegations of dirs, and calls done when they have ended.
func (d *Delegations) Recall(dirs []*cache.Inode, done func()) {
	d.caps.Env.Do(env.Each(dirs, d.Revoke, nil))
	d.recalls = append(d.recalls, delegationRecall{dirs, done})
}

func (d *Delegations) awaited(dir *cache.Inode) bool {
	return slices.ContainsFunc(d.recalls, func(r delegationRecall) bool { return slices.Contains(r.dirs, dir) })
}

// Run completes the recalls whose delegations have ended, and reports whether there were any.
func (d *Delegations) Run() (worked bool) {
	for i := 0; i < len(d.recalls); {
		r := &d.recalls[i]
		for len(r.dirs) > 0 && Delegate(r.dirs[0]) == nil {
			r.dirs = r.dirs[1:]
		}
		if len(r.dirs) > 0 {
			i++
			continue
		}
		done := r.done
		d.recalls, worked = slices.Delete(d.recalls, i, i+1), true
		done()
	}
	return worked
}
