package issuer

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// delegated lists and recalls the directories with one kind of delegation.
type delegated struct {
	caps    *Caps
	bit     caps.Bits      // Fx or Fc
	dirs    []*cache.Inode // also some whose delegation has ended
	pruneAt int
	recalls []delegationRecall
}

type delegationRecall struct {
	dirs []*cache.Inode
	done func()
}

// Holder returns a cap that has the delegation of dir, or nil. dir may be nil.
func (d *delegated) Holder(dir *cache.Inode) *caps.Record {
	if dir == nil || d.bit == caps.FileExcl {
		return Delegate(dir)
	}
	for _, rec := range dir.Caps.Sample() {
		if rec.Issued.Has(d.bit) {
			return rec
		}
	}
	return nil
}

func (d *delegated) add(dir *cache.Inode) {
	if d.dirs = append(d.dirs, dir); len(d.dirs) > d.pruneAt {
		d.prune()
	}
}

func (d *delegated) prune() {
	d.dirs = slices.DeleteFunc(d.dirs, func(dir *cache.Inode) bool { return d.Holder(dir) == nil })
	slices.SortFunc(d.dirs, func(a, b *cache.Inode) int { return cmp.Compare(a.Ino(), b.Ino()) })
	d.dirs = slices.Compact(d.dirs)
	d.pruneAt = 2*len(d.dirs) + 64
}

// All lists the delegated directories.
func (d *delegated) All() []*cache.Inode {
	d.prune()
	return slices.Clone(d.dirs)
}

// Below lists the delegated directories that may be at or below any of the given ones.
func (d *delegated) Below(roots ...wire.Ino) (list []*cache.Inode) {
	d.prune()
	below := d.caps.Subtrees.Below(roots...)
	for _, dir := range d.dirs {
		if !below.Top(dir).IsSystem() { // a root, or a stub whose ancestors are unknown
			list = append(list, dir)
		}
	}
	return list
}

// Revoke takes the delegations of dir back.
func (d *delegated) Revoke(dir *cache.Inode) {
	if d.Holder(dir) == nil {
		return
	}
	d.caps.Env.Work(dir.Caps.Len() / 8)
	for _, rec := range dir.Caps.All() {
		if rec.Issued.Has(d.bit) {
			d.caps.tell(d.caps.Sessions.Find(rec.Client), dir, rec, rec.Pending&^d.bit)
		}
	}
}

// Recall revokes the delegations of dirs, and calls done when they have ended.
func (d *delegated) Recall(dirs []*cache.Inode, done func()) {
	d.caps.Env.Do(env.Each(dirs, d.Revoke, nil))
	d.recalls = append(d.recalls, delegationRecall{dirs, done})
}

func (d *delegated) awaited(dir *cache.Inode) bool {
	return slices.ContainsFunc(d.recalls, func(r delegationRecall) bool { return slices.Contains(r.dirs, dir) })
}

// Run completes the recalls whose delegations have ended, and reports whether there were any.
func (d *delegated) Run() (worked bool) {
	for i := 0; i < len(d.recalls); {
		r := &d.recalls[i]
		for len(r.dirs) > 0 && d.Holder(r.dirs[0]) == nil {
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
