package delegation

import (
	"cmp"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/reply"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// This file says what the rank will make of a request, for the cases that certainly succeed. All
// others, every error among them, are left to the rank.

// Asynchronous xattrs stay small, which bounds the requests that are kept.
const maxXattr, maxXattrs = 4 << 10, 64 << 10

// prediction names the inodes that a request changes.
type prediction struct {
	dir, newDir  *inode.Inode // whose delegations it needs; newDir only if it is another
	in, replaced *inode.Inode
}

func (p *prediction) undelegated() *inode.Inode {
	for _, dir := range [...]*inode.Inode{p.dir, p.newDir} {
		if dir != nil && !dir.Delegated() {
			return dir
		}
	}
	return nil
}

// certain reports whether the cache knows these attributes of in, and no change of it is under way.
func certain(in *inode.Inode, mask wire.AttrMask) bool {
	return in != nil && in.At.IsOpen() && !in.Cap.Revoking && in.Knows(mask) && in.Flags == 0 && in.Attr.Nlink > 0 &&
		in.Changes.Replays+in.Changes.Truncations == 0 && !in.Changes.EarlyTruncate
}

func certainDir(dir *inode.Inode) bool {
	return certain(dir, inode.StatMask) && dir.Dir != nil && dir.Changes.Attrs == 0 && !dir.HasParts()
}

// certainEntry returns what a name leads to, if the delegation of dir would cover it.
func (m *Manager) certainEntry(o *op.Op, dir *inode.Inode, name string) (in *inode.Inode, ok bool) {
	in, ino, known := m.Inodes.LockEntry(o, dir, name)
	if ino == 0 {
		return nil, known && wire.ValidName(name)
	}
	return in, certain(in, wire.MaskAuth|wire.MaskLink) && in.Embedded && in.At == dir.At
}

// predict locks what it looks at. Its result is void if that has left a gap.
func (m *Manager) predict(o *op.Op, r *wire.Request) (p prediction, ok bool) {
	if !r.Op.ChangesEntries() {
		return m.predictAttrs(o, r)
	}
	if p.dir = m.Inodes.Lock(o, r.Ino); r.Op == wire.OpLink || !certainDir(p.dir) {
		return p, false
	}
	if p.in, ok = m.certainEntry(o, p.dir, r.Name); !ok || (p.in == nil) != MakesInode(r.Op) {
		return p, false
	}
	switch r.Op {
	case wire.OpUnlink:
		return p, !p.in.IsDir() && p.in.Changes.Attrs == 0 && p.expected(r)
	case wire.OpRmdir:
		empty := p.in.IsDir() && p.in.Attr.Size == 0 && p.in.AsDir().Timeouts.Changing == 0
		return p, empty && certainDir(p.in) && p.expected(r)
	case wire.OpRename:
		return m.predictRename(o, r, p)
	}
	_, inheritsACL := inode.FindXattr(p.dir.Xattrs, inode.DefaultACL)
	return p, CreatedType(r) != 0 && p.dir.Knows(wire.MaskXattr) && !inheritsACL
}

// predictRename leaves directories to the rank: they can form a cycle, or have replicas.
func (m *Manager) predictRename(o *op.Op, r *wire.Request, p prediction) (_ prediction, ok bool) {
	to := m.Inodes.Lock(o, r.NewDir)
	if p.in.IsDir() || p.in.Changes.Attrs > 0 || !certainDir(to) || to.At != p.dir.At {
		return p, false
	}
	if p.replaced, ok = m.certainEntry(o, to, r.NewName); to != p.dir {
		p.newDir = to
	}
	if old := p.replaced; old != nil {
		ok = ok && r.RenameFlags == 0 && old != p.in && !old.IsDir() && old.Changes.Attrs == 0
	}
	return p, ok && r.RenameFlags&^wire.RenameNoReplace == 0 && p.expected(r)
}

// expected reports whether the names still lead to the inodes whose permissions were checked.
func (p *prediction) expected(r *wire.Request) bool {
	is := func(want *wire.Ino, in *inode.Inode) bool {
		return want == nil || in == nil && *want == 0 || in != nil && in.Ino == *want
	}
	return r.Expect == nil || r.Condition() == nil && is(r.Expect.Name, p.in) && is(r.Expect.NewName, p.replaced)
}

// CreatedType returns the file type that r makes; 0 if it is not valid.
func CreatedType(r *wire.Request) uint32 {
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

func (m *Manager) predictAttrs(o *op.Op, r *wire.Request) (p prediction, ok bool) {
	in := m.Inodes.Lock(o, r.Ino)
	if r.Op == wire.OpTmpfile || in == nil || in.Changes.Attrs > 1 || r.Expect != nil && in.Attr.UID != r.UID {
		return p, false // r itself is one of the changes
	}
	at := in.Location()
	if p.dir = m.Inodes.Lock(o, at.Parent); !certainDir(p.dir) {
		return p, false
	}
	if p.in, ok = m.certainEntry(o, p.dir, at.Name); !ok || p.in != in || !in.Knows(wire.MaskXattr) {
		return p, false
	}
	if r.Op == wire.OpSetattr {
		return p, r.Set&^wire.SetOwnerAndMode == 0 && !in.HasACL
	}
	_, exists := inode.FindXattr(in.Xattrs, r.Xname)
	total := len(r.Xval)
	for _, kv := range in.Xattrs {
		total += len(kv.Key) + len(kv.Val)
	}
	if r.Op == wire.OpRmxattr || r.OpenFlags&unix.XATTR_REPLACE != 0 {
		ok = exists
	}
	return p, ok && wire.IsUserXattr(r.Xname) && r.InodeFlags == nil && (in.IsDir() || in.IsFile()) &&
		(!exists || r.OpenFlags&unix.XATTR_CREATE == 0) && len(r.Xval) <= maxXattr && total <= maxXattrs
}

// apply gives cl its reply, and changes the cache as that would.
func (m *Manager) apply(o *op.Op, cl *request.Call, p *prediction, now wire.Time) {
	r, in, to := cl.Req, p.in, cmp.Or(p.newDir, p.dir)
	cl.Reply = &wire.Reply{Tid: r.Tid, Early: true}
	if !r.Op.ChangesEntries() {
		applyAttrs(in, r, now)
		cl.Reply.Target = &wire.InodeStat{Ino: in.Ino, Attr: wire.Attr{Ctime: now}, HasXattrs: true}
		return
	}
	x, d := reply.Inodes{Named: p.dir, NewDir: to}, &p.dir.Dir.Delegation
	if MakesInode(r.Op) {
		if x.Target, cl.Reply.Target = in, newStat(r, p.dir, now); p.dir.Attr.Size < wire.MaxInlineEntries {
			cl.Reply.InlineMax = d.InlineMax
		}
	}
	switch m.Replies.Apply(o, cl, x); r.Op {
	case wire.OpUnlink, wire.OpRmdir:
		m.unlink(p.dir, in, now)
	case wire.OpRename:
		countEntry(p.dir, in, -1, now)
		if countEntry(to, in, +1, now); p.replaced != nil {
			m.unlink(to, p.replaced, now)
		}
		in.Quota = to.Quota
		setCtime(in, now)
	default:
		in.Quota = p.dir.Quota
		if countEntry(p.dir, in, +1, now); r.Op == wire.OpMkdir {
			m.hold(in, d.Layout, d.InlineMax)
		}
	}
}

// newStat describes the inode that r makes in dir.
func newStat(r *wire.Request, dir *inode.Inode, now wire.Time) *wire.InodeStat {
	typ, implied := CreatedType(r), r.ImpliedCap()
	a := wire.Attr{Mode: typ | r.Mode&0o7777&^(r.Umask&0o777), UID: r.UID, GID: r.GID, Nlink: 1, Change: 1,
		Atime: now, Mtime: now, Ctime: now, Btime: now}
	if dir.Attr.Mode&syscall.S_ISGID != 0 {
		a.GID = dir.Attr.GID
	}
	switch typ {
	case syscall.S_IFDIR:
		a.Mode, a.Nlink = a.Mode|dir.Attr.Mode&syscall.S_ISGID, 2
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
func countEntry(dir, entry *inode.Inode, n int, now wire.Time) {
	if dir.Attr.Size += uint64(n); entry.IsDir() {
		dir.Attr.Nlink += uint32(n)
	}
	dir.Attr.Mtime, dir.Fresh = now, dir.Fresh|wire.MaskFile
	setCtime(dir, now)
}

func (m *Manager) unlink(dir, in *inode.Inode, now wire.Time) {
	countEntry(dir, in, -1, now)
	in.Attr.Nlink, in.Quota.Unlinked, in.Embedded = 0, true, false
	m.Quotas.Join(in, false)
	setCtime(in, now)
}

func setCtime(in *inode.Inode, now wire.Time) {
	in.Attr.Ctime = wire.MaxTime(in.Attr.Ctime, now)
	in.Save()
}

// applyAttrs applies a setattr, setxattr or rmxattr.
func applyAttrs(in *inode.Inode, r *wire.Request, now wire.Time) {
	if a := &in.Attr; r.Op == wire.OpSetattr {
		a.Mode, a.UID, a.GID = r.OwnerAndMode(a.Mode, a.UID, a.GID)
	} else {
		in.Xattrs = slices.DeleteFunc(slices.Clone(in.Xattrs), func(kv wire.KV) bool { return kv.Key == r.Xname })
		if i, _ := inode.FindXattr(in.Xattrs, r.Xname); r.Op == wire.OpSetxattr {
			in.Xattrs = slices.Insert(in.Xattrs, i, wire.KV{Key: r.Xname, Val: r.Xval})
		}
	}
	setCtime(in, now)
}
