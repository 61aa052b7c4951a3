package delegation

import (
	"cmp"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/reply"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// This file says what the rank will make of a request, for the cases that certainly succeed. All
// others, every error among them, are left to the rank.

// Asynchronous xattrs stay small, which bounds the requests that are kept.
const maxXattr, maxXattrs = 4 << 10, 64 << 10

// prediction names the inodes that a request changes.
type prediction struct {
	dir, newDir  *inode.Inode // whose delegations it needs; newDir, a link's source, only if it is another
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
	if in == nil {
		return false
	}
	known := in.At.IsOpen() && !in.Cap.Revoking() && in.Knows(mask)
	ordinary := in.Flags == 0 && in.Attr.Nlink > 0
	changing := in.Changes.Replays()+in.Changes.Truncations() != 0 || in.Changes.EarlyTruncate()
	return known && ordinary && !changing
}

func certainDir(dir *inode.Inode) bool {
	return certain(dir, inode.StatMask) && dir.Dir != nil && dir.Changes.Attrs() == 0 && !dir.HasParts()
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
	if p.dir = m.Inodes.Lock(o, r.Ino); !certainDir(p.dir) {
		return p, false
	}
	if p.in, ok = m.certainEntry(o, p.dir, r.Name); !ok || (p.in == nil) != (MakesInode(r.Op) || r.Op == wire.OpLink) {
		return p, false
	}
	switch r.Op {
	case wire.OpUnlink:
		return p, !p.in.IsDir() && p.in.Changes.Attrs() == 0 && p.expected(r)
	case wire.OpRmdir:
		empty := p.in.IsDir() && p.in.Attr.Size == 0 && !p.in.AsDir().Timeouts.Changing()
		return p, empty && certainDir(p.in) && p.expected(r)
	case wire.OpRename:
		return m.predictRename(o, r, p)
	case wire.OpLink:
		return m.predictLink(o, r, p)
	}
	return p, CreatedType(r) != 0 && p.dir.Knows(wire.MaskXattr)
}

// certainParent returns the directory whose delegation would cover in, which may be nil.
func (m *Manager) certainParent(o *op.Op, in *inode.Inode) (dir *inode.Inode, ok bool) {
	if in == nil {
		return nil, false
	}
	at := in.Location()
	if dir = m.Inodes.Lock(o, at.Parent); !certainDir(dir) {
		return nil, false
	}
	entry, ok := m.certainEntry(o, dir, at.Name)
	return dir, ok && entry == in
}

// predictLink covers a file's second name. With it the file leaves its directory's delegation.
func (m *Manager) predictLink(o *op.Op, r *wire.Request, p prediction) (prediction, bool) {
	p.in = m.Inodes.Lock(o, r.Other)
	from, ok := m.certainParent(o, p.in)
	if from != p.dir {
		p.newDir = from
	}
	return p, ok && from.At == p.dir.At && from.At.Speaks(wire.Level3) && !p.in.IsDir() && p.in.Attr.Nlink == 1 &&
		p.in.Changes.Attrs() == 0
}

// predictRename leaves directories to the rank: they can form a cycle, or have replicas.
func (m *Manager) predictRename(o *op.Op, r *wire.Request, p prediction) (_ prediction, ok bool) {
	to := m.Inodes.Lock(o, r.NewDir)
	if p.in.IsDir() || p.in.Changes.Attrs() > 0 || !certainDir(to) || to.At != p.dir.At {
		return p, false
	}
	p.replaced, ok = m.certainEntry(o, to, r.NewName)
	if to != p.dir {
		p.newDir = to
	}
	if old := p.replaced; old != nil {
		ok = ok && r.RenameFlags == 0 && old != p.in && !old.IsDir() && old.Changes.Attrs() == 0
	}
	return p, ok && r.RenameFlags&^wire.RenameNoReplace == 0 && p.expected(r)
}

// expected reports whether the names still lead to the inodes whose permissions were checked.
func (p *prediction) expected(r *wire.Request) bool {
	is := func(want *wire.Ino, in *inode.Inode) bool {
		return want == nil || in == nil && *want == 0 || in != nil && in.Ino == *want
	}
	return r.Expect == nil || r.Condition() == nil && r.Expect.Contents == nil &&
		is(r.Expect.Name, p.in) && is(r.Expect.NewName, p.replaced)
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
	if r.Op == wire.OpTmpfile || in == nil || in.Changes.Attrs() > 1 || r.Expect != nil && in.Attr.UID != r.UID {
		return p, false // r itself is one of the changes
	}
	if p.dir, ok = m.certainParent(o, in); !ok || !in.Knows(wire.MaskXattr) {
		return p, false
	}
	newRank := in.At.Speaks(wire.Level3)
	p.in = in
	if r.Op == wire.OpSetattr && r.Set&wire.SetSize != 0 {
		return p, newRank && certainShrink(in, r)
	} else if r.Op == wire.OpSetattr {
		return p, r.Set&^(wire.SetOwnerAndMode|wire.SetTimes) == 0 && (r.Set&wire.SetTimes == 0 || newRank && certainTimes(in))
	}
	if r.InodeFlags != nil || !wire.IsUserXattr(r.Xname) && (!xattr.IsACL(r.Xname) || !newRank) ||
		len(r.Xval) > maxXattr || xattr.Bytes(in.Xattrs)+len(r.Xval) > maxXattrs {
		return p, false
	}
	return p, xattr.Check(r, in.Attr.Mode) == 0 && xattr.Apply(r, in.Attr.Mode, in.Xattrs).Errno == 0
}

// certainTimes reports whether everything that changes the times of in has been sent.
func certainTimes(in *inode.Inode) bool {
	dataMayChange := in.Use.Writes()+in.Use.ParkedWrites() != 0 || in.Mapping.MayBeDirty()
	entriesMayChange := in.Dir != nil && (in.Dir.Timeouts.Changing() || in.HasParts())
	return in.Knows(wire.MaskFile) && !in.Unflushed() && !dataMayChange && !entriesMayChange
}

// certainShrink reports whether r removes stored data from a file that no I/O is using.
func certainShrink(in *inode.Inode, r *wire.Request) bool {
	sizeOnly := r.Set&^(wire.SetMtimeNow|wire.SetKillSuid|wire.SetKillSgid) == wire.SetSize
	removesObjects := in.IsFile() && r.Attr.Size < in.Attr.Size && !in.Inline.Active()
	rankIsCurrent := certainTimes(in) && in.Dirty.Flushes() == 0 && in.HasFs()
	unused := in.Use.Reads()+in.Use.ParkedReads() == 0 && in.Mapping == nil
	return sizeOnly && removesObjects && rankIsCurrent && unused
}

// shrink applies such a truncation. I/O then waits for caps, which come when the data is gone.
func (m *Manager) shrink(in *inode.Inode, size uint64, now wire.Time) {
	m.Caps.GiveUp(in, wire.TruncateCaps) // the kernel forgets size and times by itself
	in.PublishFs()
	in.PredictShrink(size, now)
}

// apply gives cl its reply, and changes the cache as that would.
func (m *Manager) apply(o *op.Op, cl *request.Call, p *prediction, now wire.Time) {
	r, in, to := cl.Req, p.in, cmp.Or(p.newDir, p.dir)
	cl.Reply = &wire.Reply{Tid: r.Tid, Early: true}
	if !r.Op.ChangesEntries() {
		if r.Op == wire.OpSetattr && r.Set&wire.SetSize != 0 {
			m.shrink(in, r.Attr.Size, now)
		}
		in.PredictAttrs(r, now)
		cl.Reply.Target = &wire.InodeStat{Ino: in.Ino, Attr: wire.Attr{Ctime: now}, HasXattrs: true}
		return
	}
	x, d := reply.Inodes{Named: p.dir, NewDir: to}, &p.dir.Dir.Delegation
	if MakesInode(r.Op) {
		x.Target, cl.Reply.Target = in, newStat(r, p.dir, now)
		if p.dir.Attr.Size < wire.MaxInlineEntries {
			cl.Reply.InlineMax = d.InlineMax()
		}
	} else if r.Op == wire.OpLink {
		x.Target, cl.Reply.Target = in, &wire.InodeStat{Ino: in.Ino, Attr: wire.Attr{Ctime: now}}
	}
	m.Replies.Apply(o, cl, x)
	switch r.Op {
	case wire.OpUnlink, wire.OpRmdir:
		m.unlink(p.dir, in, now)
	case wire.OpRename:
		p.dir.PredictEntries(in, -1, now)
		to.PredictEntries(in, +1, now)
		if p.replaced != nil {
			m.unlink(to, p.replaced, now)
		}
		in.Quota.Inherit(&to.Quota)
		in.PredictCtime(now)
	case wire.OpLink:
		p.dir.PredictEntries(in, +1, now)
		in.PredictLink(now)
	default:
		in.Quota.Inherit(&p.dir.Quota)
		p.dir.PredictEntries(in, +1, now)
		if r.Op == wire.OpMkdir {
			m.take(in, d.Layout(), d.InlineMax())
		}
	}
}

// newStat describes the inode that r makes in dir.
func newStat(r *wire.Request, dir *inode.Inode, now wire.Time) *wire.InodeStat {
	typ, implied := CreatedType(r), r.ImpliedCap()
	a := wire.Attr{Mode: typ | r.Mode&0o7777, UID: r.UID, GID: r.GID, Nlink: 1, Change: 1,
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
	implied.Keep = dir.Keep
	st := &wire.InodeStat{Ino: r.GivenIno, Valid: wire.MaskAll, Attr: a, Target: r.Target, HasXattrs: true,
		Embedded: true, Watched: dir.Watched && typ != syscall.S_IFDIR, Cap: &implied}
	st.Attr.Mode, st.Xattrs = xattr.Inherit(a.Mode, r.Umask, nil, dir.Xattrs)
	st.HasACL = xattr.HasACL(st.Xattrs)
	if r.Layout != nil {
		st.SetFileLayout(*r.Layout)
	}
	return st
}

func (m *Manager) unlink(dir, in *inode.Inode, now wire.Time) {
	dir.PredictEntries(in, -1, now)
	in.PredictUnlink(now)
	m.Quotas.Join(in, false)
}
