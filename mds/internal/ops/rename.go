package ops

import (
	"cmp"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// rename moves q.In from q.Dn to q.Dn2, and unlinks or exchanges q.In2, in one journal entry.
type rename struct{ *Server }

func exchanges(q *request.Request) bool { return q.RenameFlags == wire.RenameExchange }

func (s rename) Plan(q *request.Request) errno.Code {
	if q.RenameFlags&^(wire.RenameNoReplace|wire.RenameWhiteout) != 0 && !exchanges(q) {
		return errno.EINVAL
	}
	srcDir, e := q.Dir(q.Ino)
	if e != errno.OK {
		return e
	}
	dstDir, e := q.Dir(q.NewDir)
	if e == errno.EXDEV {
		return s.Transactions.Begin(q, q.NewDir)
	}
	if e == errno.OK {
		q.Dn, e = q.Lookup(srcDir, q.Name)
	}
	if e != errno.OK {
		return e
	}
	if q.Dn2, e = q.Lookup(dstDir, q.NewName); e == errno.OK {
		e = s.planLocal(q, srcDir, dstDir)
	}
	if e == errno.Redirected || e == errno.EXDEV {
		return s.Transactions.Begin(q, 0)
	}
	return e
}

// planLocal continues with two local dentries. It returns EXDEV if other ranks must take part.
func (s rename) planLocal(q *request.Request, srcDir, dstDir *cache.Inode) (e errno.Code) {
	q.Locks.X(&q.Dn.Lock[0])
	q.Locks.X(&q.Dn2.Lock[0])
	q.In, q.In2 = nil, nil
	switch {
	case q.Dn.IsNull():
		return errno.OK
	case q.Dn.IsForeign() || q.Dn2.IsForeign():
		return errno.EXDEV
	}
	q.DependOn(&q.Dn.Stamp)
	if q.In, e = q.Follow(q.Dn); e == errno.OK && !q.Dn2.IsNull() {
		q.In2, e = q.Follow(q.Dn2)
	}
	if e == errno.OK && srcDir != dstDir { // what lies below may inherit another layout
		e = q.RecallBelow(q.In)
	}
	if e != errno.OK {
		return e
	}
	s.LockEntries(q, srcDir)
	s.LockEntries(q, dstDir)
	s.LockLinks(q, q.In)
	namespace.LockContents(q, q.In2, namespace.ExpectedContents(q))
	switch {
	case q.In2 == nil || q.In2 == q.In:
	case q.RenameFlags&^wire.RenameWhiteout == 0:
		e = s.PlanUnlink(q, q.In2)
	default:
		s.LockLinks(q, q.In2)
	}
	if e == errno.OK && q.In.IsDir() {
		e = s.planCycleCheck(q, srcDir, dstDir)
	}
	if e == errno.OK && exchanges(q) && q.In2 != nil && q.In2.IsDir() {
		e = s.planCycleCheck(q, dstDir, srcDir)
	}
	return e
}

// planCycleCheck returns EXDEV unless a local walk can tell whether a child of from is an ancestor
// of to. It can if it reaches the root, or an ancestor of both.
func (s rename) planCycleCheck(q *request.Request, from, to *cache.Inode) errno.Code {
	if from == to || s.Subtrees.Len() == 0 {
		return errno.OK
	}
	switch c, stub := s.Ancestry.Local(to, 0); {
	case stub != nil:
		return q.Find(stub.Ino())
	case c.Errno != 0 || c.Up != 0 && s.subtreeRoot(from) != s.subtreeRoot(to):
		return errno.EXDEV
	}
	return errno.OK
}

func (s rename) subtreeRoot(in *cache.Inode) *cache.Inode {
	for walk := s.Subtrees.Walk(); !in.IsStub() && s.Subtrees.Get(in.Ino()) == nil && in.Parent() != nil; {
		in = walk.Visit(in.Parent())
	}
	return in
}

// isAncestor reports whether dn lies below in, which may be nil. The reply depends on the path.
func isAncestor(q *request.Request, in *cache.Inode, dn *cache.Dentry) (found bool) {
	for ; dn != nil; dn = dn.Parent().Primary() {
		q.DependOn(&dn.Stamp)
		found = found || dn.Parent() == in
	}
	return found
}

func (rename) check(q *request.Request) errno.Code {
	src, dst, in, old := q.Dn, q.Dn2, q.In, q.In2
	q.DependOn(&src.Stamp, &dst.Stamp, &src.Parent().Stamp, &dst.Parent().Stamp)
	if in == nil {
		return errno.ENOENT
	}
	q.DependOn(&in.Stamp, &cmp.Or(old, in).Stamp)
	var intoItself, ontoAncestor bool
	if in.IsDir() || dst.Type() == record.ModeDir {
		intoItself, ontoAncestor = isAncestor(q, in, dst), isAncestor(q, old, src)
	}
	switch {
	case dst.Parent().IsStray():
		return errno.ENOENT
	case namespace.Rebound(q, src.Ino(), dst.Ino()):
		return errno.EAGAIN
	case namespace.Rewritten(old, namespace.ExpectedContents(q)):
		return errno.ECANCELED
	case in != old && (protected(q, src, in) || protected(q, dst, old)):
		return errno.EPERM
	case intoItself, ontoAncestor && exchanges(q):
		return errno.EINVAL
	case old == nil && exchanges(q):
		return errno.ENOENT
	case old != nil && q.RenameFlags&wire.RenameNoReplace != 0:
		return errno.EEXIST
	case old == nil || old == in || exchanges(q):
		return errno.OK
	case ontoAncestor:
		return errno.ENOTEMPTY
	}
	return checkRemoval(q, old, in.IsDir())
}

func (s rename) Apply(q *request.Request) errno.Code {
	src, dst, in, old := q.Dn, q.Dn2, q.In, q.In2
	switch e := s.check(q); {
	case e != errno.OK:
		return e
	case old == in: // two links of one inode, or one name twice
		return q.ReplyInode(in)
	case !namespace.CanRename(in) || exchanges(q) && !namespace.CanRename(old):
		return errno.EMLINK
	}
	whiteout, e := s.AllocWhiteout(q)
	if e != errno.OK {
		return e
	}
	ent, shown := s.Updates.Begin(), in
	noteRename(ent, q)
	if old != nil && !exchanges(q) {
		s.Unlink(ent, dst, old)
		s.Strays.Consider(old)
		shown = old
	}
	moved := s.take(ent, src, dst)
	if exchanges(q) {
		s.put(ent, src, s.take(ent, dst, src))
	}
	s.put(ent, dst, moved)
	s.Whiteout(ent, q, src, whiteout)
	s.TouchDir(src.Dir())
	if dst.Dir() != src.Dir() {
		s.TouchDir(dst.Dir())
	}
	q.Commit(ent, in.Ino())

	rep := &wire.Reply{Dir: q.StatDir(src.Parent())}
	if dst.Parent() != src.Parent() {
		rep.Dir2 = q.StatDir(dst.Parent())
		s.IndexSoon(in)
		if exchanges(q) {
			s.IndexSoon(old)
		}
	}
	rep.Target, rep.Lease = statIfCached(q, shown), s.Caps.Leases.GrantRenamed(dst, q.Session)
	if exchanges(q) {
		s.Caps.Leases.GrantRenamed(src, q.Session) // so that it is revoked before the name changes
	}
	if whiteout != 0 {
		q.Stamp = q.Pos // a replay would give the whiteout another number
	}
	return q.Reply(rep)
}

// noteRename precedes the change. In an exchange both names stay, and get other inodes.
func noteRename(ent *update.Entry, q *request.Request) {
	arrives := func(at, from *cache.Dentry) {
		ent.Events = append(ent.Events,
			update.Event{Kinds: wire.ChangeMovedTo, Dentry: at, Inode: from.Inode(), Ino: from.Ino(), Type: from.Type()})
		ent.NoteMoved(from.Inode())
	}
	if exchanges(q) {
		arrives(q.Dn, q.Dn2)
	} else {
		ent.NoteName(wire.ChangeMovedFrom, q.Dn)
		ent.Replaced = q.Dn2.Ino()
	}
	arrives(q.Dn2, q.Dn)
}

// linkage is what moves from one dentry to another.
type linkage struct {
	in     *cache.Inode
	kind   record.Kind
	charge *record.Charge
}

func (s rename) take(ent *update.Entry, from, to *cache.Dentry) linkage {
	l := linkage{from.Inode(), from.Kind(), from.Charge()}
	if l.kind == record.Remote { // the backpointer keeps its place, because the first one is charged
		l.in.Rec.ReplaceBack(s.Subtrees.Backpointer(from), s.Subtrees.Backpointer(to))
	}
	s.Unbind(ent, from)
	return l
}

func (s rename) put(ent *update.Entry, dn *cache.Dentry, l linkage) {
	s.Cache.Bind(dn, l.kind, l.in)
	if l.charge != nil {
		dn.SetCharge(*l.charge)
		dn.Dir().AddRstat(record.Rstat{RCtime: l.in.Rec.Rstat().RCtime}) // perhaps by another rank's clock
	}
	s.Stats.Count(dn, +1)
	s.Placement.Renamed(dn)
	namespace.Touch(l.in, s.Env.Wall)
	ent.AddDentry(dn)
	ent.AddDentry(l.in.Primary())
}
