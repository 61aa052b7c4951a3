package crossrank

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/ancestry"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// part is one rank's share of a transaction: dentries that get another target, inodes that lose or
// gain a link, and ancestors that must stay in place.
type part struct {
	*Manager
	prepare   *wire.Prepare
	names     []nameChange
	inodes    []inodeChange
	ancestors []wire.Ascent
	committed bool // it is redone after a failover, whatever the flags and the free space
}

type nameChange struct {
	wire.NameChange
	dn *cache.Dentry
}

type inodeChange struct {
	wire.InodeChange
	in *cache.Inode
}

func (n *nameChange) changes() bool { return n.Was != n.Now }

func (m *Manager) newPart(prepare *wire.Prepare) part {
	p := part{Manager: m, prepare: prepare, ancestors: prepare.Ascents}
	for _, n := range prepare.Names {
		p.names = append(p.names, nameChange{NameChange: n})
	}
	for _, x := range prepare.Inodes {
		p.inodes = append(p.inodes, inodeChange{InodeChange: x})
	}
	return p
}

func isFrag(name wire.NameAt) bool {
	_, frag := cache.FragNumber(name.Name)
	return frag
}

func (p *part) valid() bool {
	ok := len(p.names) <= 2 && len(p.inodes) <= 2 && len(p.ancestors) <= 2*ancestry.MaxSegments
	for _, n := range p.names {
		ok = ok && n.Name.At == p.Env.Rank &&
			(isFrag(n.Name) || wire.ValidName(n.Name.Name)) && len(n.Name.Name) <= wire.MaxName
	}
	for _, x := range p.inodes {
		ok = ok && x.Ino >= wire.FirstFreeIno && (!x.Lost.None() || !x.Got.None())
	}
	return ok
}

func (p *part) has(dn *cache.Dentry) bool {
	return slices.ContainsFunc(p.names, func(n nameChange) bool { return n.dn == dn })
}

// dirPath returns the directory of the part's last name, for display.
func (p *part) dirPath() string {
	if len(p.names) == 0 {
		return ""
	}
	return p.Replicas.Ancestors.Path(p.names[len(p.names)-1].dn.Parent())
}

// audited tells whether the part changes an audited tree, or moves the root of one.
func (p *part) audited() (audited wire.Audited) {
	if p.Audited == nil {
		return audited
	}
	for _, n := range p.names {
		audited = max(audited, p.Audited(n.dn.Parent()))
	}
	for _, x := range p.inodes {
		if x.in.IsDir() && p.Audited(x.in) == wire.AuditedYes {
			return wire.AuditedYes
		}
	}
	return audited
}

// plan looks the objects up and names their locks, the version locks in the given mode. It returns
// EAGAIN for what is frozen: waiting for that with locks held at other ranks could deadlock.
func (p *part) plan(q *request.Request, version locker.Mode) errno.Code {
	for i := range p.names {
		n := &p.names[i]
		if e := p.planName(q, n); e != errno.OK {
			return e
		}
		q.HoldVersion(n.dn, version)
		if n.changes() {
			q.HoldVersion(n.dn.Parent(), locker.Wr) // changes of its other entries go on
		}
	}
	for i := range p.inodes {
		if e := p.planInode(q, &p.inodes[i]); e != errno.OK {
			return e
		}
		if x := &p.inodes[i]; x.in.IsDir() && x.Got.None() {
			q.HoldVersion(x.in, version) // it must stay empty
		} else {
			q.HoldVersion(x.in, locker.Wr) // other updates commute with a change of its links
		}
	}
	for _, a := range p.ancestors {
		if e := planAncestors(q, a.From); e == errno.Parked {
			return e
		} else if e != errno.OK { // the path has changed, which does not concern the client
			return errno.EAGAIN
		}
	}
	return errno.OK
}

func (p *part) planName(q *request.Request, n *nameChange) errno.Code {
	if in := p.Cache.Inode(n.Name.Dir); in != nil &&
		(p.Subtrees.FrozenBy(in) != nil || p.Subtrees.NameFrozen(in, n.Name.Name)) {
		return errno.EAGAIN
	}
	dir, e := q.Dir(n.Name.Dir)
	switch {
	case e != errno.OK:
	case !isFrag(n.Name):
		n.dn, e = q.Lookup(dir, n.Name.Name)
	default:
		if _, e = q.Fetch(dir); e == errno.OK {
			n.dn = q.PinDentry(p.Cache.Dentry(dir.Dir(), n.Name.Name))
		}
	}
	if e != errno.OK {
		return e
	}
	q.Locks.X(&n.dn.Lock[0])
	switch {
	case isFrag(n.Name) && n.Was.Ino != 0:
		q.XLockAll(dir) // the fragment's entries change under these locks
	case !isFrag(n.Name) && n.changes():
		p.LockEntries(q, dir)
		l := p.Replicas.FragStats.Lock(dir)
		if l != nil && !p.prepare.First && !q.Locks.Holds(l, locker.Wr) && !l.Free(locker.Wr, q.Locks.Owner) {
			p.Requests.Engine.Scatter(l) // its holder may be waiting for a rank that has prepared
			return errno.EAGAIN
		}
	}
	return errno.OK
}

func (p *part) planInode(q *request.Request, x *inodeChange) (e errno.Code) {
	// Only a dentry leads to an inode that was never flushed.
	i := slices.IndexFunc(p.names, func(n nameChange) bool { return n.dn.Ino() == x.Ino && !n.dn.IsForeign() })
	switch {
	case i >= 0:
		x.in, e = q.Follow(p.names[i].dn)
	case p.Subtrees.FrozenBy(p.Cache.Inode(x.Ino)) != nil:
		return errno.EAGAIN
	default:
		x.in, e = q.Inode(x.Ino)
	}
	if e != errno.OK || x.in.Frozen {
		return cmp.Or(e, errno.EAGAIN)
	}
	if x.Unused != nil && !p.committed {
		if e = p.Strays.CheckUnused(x.in, p.prepare.Client, x.Unused); e != errno.OK {
			return e
		}
		q.Locks.X(&x.in.Lock[cache.LockAuth]) // no open between the vote and the commit
	}
	if e = q.RecallBelow(x.in); e != errno.OK {
		return e
	}
	p.LockLinks(q, x.in)
	if !p.committed {
		namespace.LockContents(q, x.in, x.Contents)
	}
	if !p.has(x.in.Primary()) {
		q.Locks.X(&q.PinDentry(x.in.Primary()).Lock[0])
	}
	if e = q.FetchHeader(x.in); e == errno.OK && x.Got.None() { // its statistics go to the new name
		e = p.PlanUnlink(q, x.in)
	}
	return e
}

// planAncestors rdlocks the dentries from a directory up. That keeps all but the lowest inode
// cached, and check notices if that one has left.
func planAncestors(q *request.Request, from wire.Ino) errno.Code {
	in, e := q.Inode(from)
	if e != errno.OK {
		return e
	}
	q.UnpinLast() // a part may have many segments
	for ; in != nil && in.Ino() >= wire.FirstFreeIno; in = in.Parent() {
		if in.IsStub() && in.Primary() == nil {
			return q.Find(in.Ino())
		}
		if in.Frozen {
			return errno.EAGAIN
		}
		q.Locks.Rd(&in.Primary().Lock[0])
	}
	return errno.OK
}

// target returns what dn links to, and whether its rank is decided.
func (m *Manager) target(dn *cache.Dentry) (l wire.Lead, decided bool) {
	l = wire.Lead{Ino: dn.Ino(), Type: dn.Type()}
	switch row := m.Subtrees.Get(dn.Ino()); {
	case dn.IsForeignDir() && !row.Is(record.Exported):
		return l, false
	case dn.IsForeignDir():
		l.At = row.Rank
	case dn.IsForeignFile():
		l.At = m.FileRank(dn)
	case !dn.IsNull():
		l.At = m.Env.Rank
	}
	return l, true
}

func refusal(e errno.Code) wire.Prepared { return wire.Prepared{Errno: uint32(e)} }

// outdated tells the coordinator what a name links to.
func outdated(name wire.NameAt, target wire.Lead) wire.Prepared {
	return wire.Prepared{Errno: uint32(errno.EAGAIN), Name: name, Found: target}
}

// check returns the vote of a part that holds its locks. A plain EAGAIN asks for a later attempt.
func (p *part) check() (vote wire.Prepared) {
	protected := false // fragments move whatever the flags of their directory
	for _, n := range p.names {
		switch target, decided := p.target(n.dn); {
		case decided && target.Ino != n.Was.Ino:
			return outdated(n.Name, target)
		case !decided, n.dn.IsFrag() && n.Was.Ino != 0 && n.dn.Dir().Header.From != 0: // a split has begun
			return refusal(errno.EAGAIN)
		case n.changes() && n.Now.Ino != 0 && n.dn.Parent().IsStray():
			return refusal(errno.ENOENT)
		}
		protected = protected || n.changes() && !n.dn.IsFrag() && namespace.Protected(n.dn)
	}
	for _, x := range p.inodes {
		found := wire.Lead{Ino: x.Ino, Type: x.in.Rec.Mode & record.ModeType, At: p.Env.Rank}
		if !x.Got.None() && x.in.Rec.HasBack(backpointer(x.Got)) {
			return outdated(x.Got, found) // both names link to it, or the Prepare is a duplicate
		}
		if e := p.checkInode(&x); e != errno.OK {
			return refusal(e)
		}
		vote.Found = cmp.Or(vote.Found, found)
		protected = protected || !isFrag(x.Got) && x.in.Rec.Flags() != 0
	}
	if protected && !p.committed {
		return refusal(errno.EPERM)
	}
	for _, a := range p.ancestors {
		in := p.Cache.Inode(a.From)
		c, stub := p.Ancestry.Local(in, a.Look)
		if in == nil || stub != nil || c.Errno != 0 || c.Met || c.Up != a.Up {
			return refusal(errno.EAGAIN)
		}
	}
	return vote
}

func (p *part) checkInode(x *inodeChange) errno.Code {
	switch in, isLink := x.in, x.Lost.None(); {
	case !isLink && !p.has(in.Primary()) && !in.Rec.HasBack(backpointer(x.Lost)):
		return errno.EAGAIN // a rank has yet to learn of an earlier commit
	case in.Purging:
		return errno.ENOENT
	case p.prepare.Fence != 0 && !p.committed && request.Contested(in, p.prepare.Client, p.prepare.Fence):
		return errno.ECANCELED
	case namespace.Rewritten(in, x.Contents) && !p.committed:
		return errno.ECANCELED
	case x.Got.None() && in.IsDir() && (in.Dir().Header.Entries != 0 || p.Requests.Caps.Cover.IsRoot(in)):
		return errno.ENOTEMPTY
	case isLink && in.IsDir():
		return errno.EPERM
	case isLink && !namespace.CanLink(in), !x.Got.None() && !namespace.CanRename(in):
		return errno.EMLINK
	case isLink && p.Full() && !p.committed && p.prepare.Fence == 0:
		return errno.ENOSPC
	}
	return errno.OK
}

func backpointer(n wire.NameAt) record.Backpointer {
	return record.Backpointer{Dir: n.Dir, Name: n.Name}
}
