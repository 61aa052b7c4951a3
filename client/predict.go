package client

import (
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// What the rank will make of a request, for the cases that certainly succeed. All others, every error
// among them, are left to the rank.

// Asynchronous xattrs stay small, which bounds the requests that are kept.
const maxAsyncXattr, maxAsyncXattrs = 4 << 10, 64 << 10

// prediction names the inodes that a request changes.
type prediction struct {
	dir, newDir  *Inode // whose delegations it needs; newDir only if it is another
	in, replaced *Inode
}

func (p *prediction) undelegated() *Inode {
	for _, dir := range [...]*Inode{p.dir, p.newDir} {
		if dir != nil && !dir.delegated() {
			return dir
		}
	}
	return nil
}

// certain reports whether the cache knows these attributes of in, and no change of it is under way.
func (c *Client) certain(in *Inode, mask wire.AttrMask) bool {
	return in != nil && in.at.state == sessOpen && !in.cap.job && c.mayAttr(in, mask) != NoRight &&
		in.flags == 0 && in.attr.Nlink > 0 && in.redo == 0 && in.cutting == 0 && !in.truncating
}

func (c *Client) certainDir(dir *Inode) bool {
	return c.certain(dir, statMask) && dir.dir != nil && dir.ownChanges == 0 && len(dir.dir.parts) == 0
}

// certainEntry returns what a name leads to, if the delegation of dir would cover it.
func (c *Client) certainEntry(dir *Inode, name string) (in *Inode, ok bool) {
	ino, right := c.mayName(dir, name)
	if right == NoRight || ino == 0 {
		return nil, right != NoRight && wire.ValidName(name)
	}
	in = c.inodes[ino]
	return in, c.certain(in, wire.MaskAuth|wire.MaskLink) && in.embedded && in.at == dir.at
}

func (c *Client) predict(r *wire.Request) (p prediction, ok bool) {
	if !r.Op.ChangesEntries() {
		return c.predictAttrs(r)
	}
	if p.dir = c.inodes[r.Ino]; !c.certainDir(p.dir) {
		return p, false
	}
	if p.in, ok = c.certainEntry(p.dir, r.Name); !ok || (p.in == nil) != makesInode(r.Op) {
		return p, false
	}
	switch r.Op {
	case wire.OpLink:
		return p, false
	case wire.OpUnlink:
		return p, !p.in.isDir() && p.in.ownChanges == 0 && expected(r, p)
	case wire.OpRmdir:
		empty := p.in.isDir() && p.in.attr.Size == 0 && p.in.dirState().told.changing == 0
		return p, empty && c.certainDir(p.in) && expected(r, p)
	case wire.OpRename:
		return c.predictRename(r, p)
	}
	_, inheritsACL := findXattr(p.dir.xattrs, "system.posix_acl_default")
	return p, createdType(r) != 0 && c.mayAttr(p.dir, wire.MaskXattr) != NoRight && !inheritsACL
}

// predictRename leaves directories to the rank: they can form a cycle, or have replicas.
func (c *Client) predictRename(r *wire.Request, p prediction) (_ prediction, ok bool) {
	to := c.inodes[r.NewDir]
	if p.in.isDir() || p.in.ownChanges > 0 || !c.certainDir(to) || to.at != p.dir.at {
		return p, false
	}
	if p.replaced, ok = c.certainEntry(to, r.NewName); to != p.dir {
		p.newDir = to
	}
	if old := p.replaced; old != nil {
		ok = ok && r.RenameFlags == 0 && old != p.in && !old.isDir() && old.ownChanges == 0
	}
	return p, ok && r.RenameFlags&^wire.RenameNoReplace == 0 && expected(r, p)
}

// expected reports whether the names still lead to the inodes whose permissions were checked.
func expected(r *wire.Request, p prediction) bool {
	is := func(want *wire.Ino, in *Inode) bool {
		return want == nil || in == nil && *want == 0 || in != nil && in.ino == *want
	}
	return r.Expect == nil || r.Condition() == nil && is(r.Expect.Name, p.in) && is(r.Expect.NewName, p.replaced)
}

// createdType returns the file type that r makes; 0 if it is not valid.
func createdType(r *wire.Request) uint32 {
	switch typ := r.Mode & syscall.S_IFMT; {
	case r.Op == wire.OpMkdir:
		return syscall.S_IFDIR
	case r.Op == wire.OpSymlink && r.Target != "":
		return syscall.S_IFLNK
	case r.Op == wire.OpCreate, r.Op == wire.OpMknod && (typ == 0 || typ == syscall.S_IFREG):
		return syscall.S_IFREG
	case r.Op == wire.OpMknod && (typ == syscall.S_IFIFO || typ == syscall.S_IFSOCK):
		return typ
	}
	return 0
}

func (c *Client) predictAttrs(r *wire.Request) (p prediction, ok bool) {
	in := c.inodes[r.Ino]
	switch {
	case r.Op == wire.OpTmpfile || in == nil || !c.certainDir(c.inodes[in.parent]):
		return p, false
	case in.ownChanges > 1, r.Expect != nil && in.attr.UID != r.UID: // r itself is one change
		return p, false
	}
	p.dir = c.inodes[in.parent]
	if p.in, ok = c.certainEntry(p.dir, in.name); !ok || p.in != in || c.mayAttr(in, wire.MaskXattr) == NoRight {
		return p, false
	}
	if r.Op == wire.OpSetattr {
		return p, r.Set&^wire.SetOwnerAndMode == 0 && !in.hasACL
	}
	_, exists := findXattr(in.xattrs, r.Xname)
	total := len(r.Xval)
	for _, kv := range in.xattrs {
		total += len(kv.Key) + len(kv.Val)
	}
	const create, replace = 1, 2
	switch {
	case !wire.IsUserXattr(r.Xname) || r.InodeFlags != nil || !in.isDir() && !in.isReg():
		return p, false
	case r.Op == wire.OpRmxattr || r.OpenFlags&replace != 0:
		ok = exists
	}
	return p, ok && (!exists || r.OpenFlags&create == 0) && len(r.Xval) <= maxAsyncXattr && total <= maxAsyncXattrs
}

func findXattr(sorted []wire.KV, name string) (int, bool) {
	return slices.BinarySearchFunc(sorted, name, func(kv wire.KV, name string) int { return strings.Compare(kv.Key, name) })
}

// applyPrediction gives cl its reply and changes the cache as that would. It sets p.in for a create.
func (c *Client) applyPrediction(cl *call, p *prediction, now wire.Time) {
	r, in := cl.req, p.in
	cl.reply = &wire.Reply{Tid: r.Tid, Early: true}
	if !r.Op.ChangesEntries() {
		in.applyOwnAttrs(r, now)
		cl.reply.Target = &wire.InodeStat{Ino: in.ino, Attr: wire.Attr{Ctime: now}, HasXattrs: true}
		return
	}
	if in == nil {
		if cl.reply.Target = newInodeStat(r, p.dir, now); p.dir.attr.Size < wire.MaxInlineEntries {
			cl.reply.InlineMax = p.dir.dir.delegation.inlineMax
		}
	}
	c.applyReply(cl)
	switch r.Op {
	case wire.OpUnlink, wire.OpRmdir:
		p.dir.countEntry(in, -1, now)
		in.noteUnlinked(now)
	case wire.OpRename:
		to := c.inodes[r.NewDir]
		p.dir.countEntry(in, -1, now)
		to.countEntry(in, +1, now)
		if old := p.replaced; old != nil {
			to.countEntry(old, -1, now)
			old.noteUnlinked(now)
		}
		in.quota = to.quota
		in.setCtime(now)
	default:
		p.in, cl.in.quota = cl.in, p.dir.quota
		if p.dir.countEntry(cl.in, +1, now); r.Op == wire.OpMkdir {
			c.holdDelegation(cl.in, p.dir.dir.delegation.layout, p.dir.dir.delegation.inlineMax)
		}
	}
}

// newInodeStat describes the inode that r makes in dir.
func newInodeStat(r *wire.Request, dir *Inode, now wire.Time) *wire.InodeStat {
	typ, implied := createdType(r), r.ImpliedCap()
	a := wire.Attr{Mode: typ | r.Mode&0o7777&^(r.Umask&0o777), UID: r.UID, GID: r.GID, Nlink: 1, Change: 1,
		Atime: now, Mtime: now, Ctime: now, Btime: now}
	if dir.attr.Mode&syscall.S_ISGID != 0 {
		a.GID = dir.attr.GID
	}
	switch typ {
	case syscall.S_IFDIR:
		a.Mode, a.Nlink = a.Mode|dir.attr.Mode&syscall.S_ISGID, 2
		implied.Pending &^= caps.FileExcl // it is kept apart
	case syscall.S_IFLNK:
		a.Mode, a.Size = typ|0o777, uint64(len(r.Target))
	}
	st := &wire.InodeStat{Ino: r.GivenIno, Valid: wire.MaskAll, Attr: a, Target: r.Target, HasXattrs: true,
		Embedded: true, Cap: &implied}
	if r.Layout != nil {
		st.SetFileLayout(*r.Layout)
	}
	return st
}

// countEntry adds an entry to the attributes of a directory, or removes one.
func (in *Inode) countEntry(entry *Inode, n int, now wire.Time) {
	if in.attr.Size += uint64(n); entry.isDir() {
		in.attr.Nlink += uint32(n)
	}
	in.attr.Mtime, in.fresh = now, in.fresh|wire.MaskFile
	in.setCtime(now)
}

func (in *Inode) noteUnlinked(now wire.Time) {
	in.attr.Nlink, in.quota.unlinked, in.embedded = 0, true, false
	in.c.joinQuotas(in, false)
	in.setCtime(now)
}

func (in *Inode) setCtime(now wire.Time) {
	in.attr.Ctime = wire.MaxTime(in.attr.Ctime, now)
	in.save()
}

// applyOwnAttrs applies a setattr, setxattr or rmxattr.
func (in *Inode) applyOwnAttrs(r *wire.Request, now wire.Time) {
	if a := &in.attr; r.Op == wire.OpSetattr {
		a.Mode, a.UID, a.GID = r.OwnerAndMode(a.Mode, a.UID, a.GID)
	} else {
		list := slices.Clone(in.xattrs) // callers may still read the old one
		i, exists := findXattr(list, r.Xname)
		if exists {
			list = slices.Delete(list, i, i+1)
		}
		if r.Op == wire.OpSetxattr {
			list = slices.Insert(list, i, wire.KV{Key: r.Xname, Val: r.Xval})
		}
		in.xattrs = list
	}
	in.setCtime(now)
}
