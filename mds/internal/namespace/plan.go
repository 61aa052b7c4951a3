package namespace

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// LockEntries names the locks for a change of the entries of dir.
func (t *Tree) LockEntries(q *request.Request, dir *cache.Inode) {
	q.Locks.Wr(&dir.Lock[cache.LockFile])
	q.Locks.Wr(t.Replicas.FragStats.Lock(dir))
}

// LockLinks names the locks for a change of the links of in.
func (t *Tree) LockLinks(q *request.Request, in *cache.Inode) {
	q.Locks.X(t.Replicas.Ancestors.Lock(in))
	q.Locks.X(&in.Lock[cache.LockLink])
}

// PlanUnlink reads and names what the removal of a link of in needs.
func (t *Tree) PlanUnlink(q *request.Request, in *cache.Inode) errno.Code {
	t.LockLinks(q, in)
	if in.IsDir() {
		d, e := q.Fetch(in)
		if e == errno.OK && d.Header.Entries == 0 && len(d.Frags()) > 0 {
			e = t.Dissolve(q, in)
		}
		if e != errno.OK {
			return e
		}
		q.Locks.Rd(&in.Lock[cache.LockFile])
	}
	if in.Rec.Nlink > 1 {
		return errno.OK
	}
	if in.Container().Ino().IsLinksDir() {
		q.Locks.X(&in.Primary().Lock[0])
	}
	_, e := q.StrayDentry(in.Ino())
	return e
}

// CanLink reports whether the record of in has room for another link.
func CanLink(in *cache.Inode) bool {
	return in.Rec.Nlink < wire.MaxLink && in.Rec.BackBytes() <= record.MaxBackBytes
}

// CanRename reports whether it has room for a link that gets a longer name.
func CanRename(in *cache.Inode) bool { return in.Rec.BackBytes() <= record.MaxBackBytes+1<<19 }

// Protected reports whether the flags of its directory forbid a change of dn. An append-only
// directory takes new entries.
func Protected(dn *cache.Dentry) bool {
	flags := dn.Parent().Rec.Flags()
	return flags&wire.InodeImmutable != 0 || flags != 0 && !dn.IsNull()
}

// ExpectedContents returns those of the file that q unlinks or replaces, or nil. A replay has passed.
func ExpectedContents(q *request.Request) *wire.Contents {
	if q.Expect == nil || q.Replayed {
		return nil
	}
	return q.Expect.Contents
}

// Rebound reports whether the request's names link to other inodes than its client checked.
func Rebound(q *request.Request, name, newName wire.Ino) bool {
	x := q.Expect
	return x != nil && !q.Replayed && (x.Name != nil && *x.Name != name || x.NewName != nil && *x.NewName != newName)
}
