package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Where a name is. A directory as clients know it is one inode: its number is in leases, back-pointers,
// replies and paths, and its mode, group, ACLs and locks count. What is read, flushed and versioned as one
// is the dir that stores the name (dentry.dir). Operations speak of the first, and find names here only.

// dirOfRequest is the directory that the request names.
func (r *Rank) dirOfRequest(q *request, ino wire.Ino) (*cache.Inode, errno) {
	in, e := r.inodeOf(q, ino)
	if e != ok {
		return nil, e
	}
	if !in.IsDir() {
		return nil, eNOTDIR
	}
	if in.IsStray() && subtree.WasFrag(in) || q.otherPart(in) {
		return nil, eSTALE // its client asks who has the directory
	}
	return in, ok
}

// nameOf is the dentry of a name in directory up, a null one when the name is absent. q waits until
// what would have it was read. redirected: it is in a fragment that another rank has.
func (r *Rank) nameOf(q *request, up *cache.Inode, name string) (*cache.Dentry, errno) {
	if len(name) > wire.MaxName {
		return nil, eNAMETOOLONG
	}
	if !wire.ValidName(name) {
		return nil, eINVAL
	}
	if r.subtrees.FragRow(up) != nil && cache.Cookie(name) >= subtree.FragEnd(up) {
		return nil, eSTALE // a rank that knew the part when it had more names: one beside it has this one (fragcede.go)
	}
	d, wait := r.frags.DirFor(r.cache.DirOf(up), name)
	switch {
	case wait != nil:
		return nil, r.parkFor(q, wait)
	case d == nil:
		return nil, r.sendToPart(q, up.Dir(), cache.Cookie(name))
	}
	if x := r.subtrees.FrozenFrag(d); x != nil {
		return nil, r.inTransit(q, x)
	}
	return q.pinDentry(r.cache.Dentry(d, name)), ok
}
