package confine

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// WriteCaps let their holder change a file.
const WriteCaps = caps.AnyWrite | caps.FileAppend

// Inode is what the rules need to know of an inode.
type Inode struct {
	Position Position
	Mode     uint32
	UID, GID uint32
	HasACL   bool
}

// Policy is what a restricted key may do.
type Policy struct {
	Scope      Scope
	readOnly   bool
	rootSquash bool
	snapshot   wire.SnapRef
}

// For returns the policy of a restricted key.
func For(id *wire.Identity) *Policy {
	snapshot, _ := wire.ParseSnapRef(id.Path)
	return &Policy{Scope: ParseScope(id.Path), readOnly: id.ReadOnly, rootSquash: id.RootSquash, snapshot: snapshot}
}

// HasPath reports whether the key is limited to a directory. p may be nil.
func (p *Policy) HasPath() bool { return p != nil && len(p.Scope) > 0 }

// BarsDelegations reports whether a client with these features may get none at all. p may be nil.
func (p *Policy) BarsDelegations(features wire.ClientFeatures) bool {
	return p != nil && (p.readOnly || p.rootSquash && features&wire.ClientSquashedAsync == 0)
}

// MayDelegate reports whether the key may get the delegation of a directory in its scope. p may be nil.
func (p *Policy) MayDelegate(dir wire.Ownership) bool {
	return p == nil || !p.rootSquash || dir.NotRoot()
}

// CheckAsync judges an asynchronous request by one of the inodes that it changes. Its scope was checked
// for the delegation. p may be nil.
func (p *Policy) CheckAsync(m *wire.Request, in wire.Ownership) errno.Code {
	if p == nil || !p.rootSquash {
		return errno.OK
	}
	if needsPrivilege(m) || !m.SafeForSquashed(in) || !(wire.Ownership{UID: m.UID, GID: m.GID}).NotRoot() {
		return errno.EPERM
	}
	return errno.OK
}

func opens(m *wire.Request) bool {
	return m.Op == wire.OpOpen || m.Op == wire.OpCreate || m.Op == wire.OpTmpfile
}

func opensForWriting(m *wire.Request) bool {
	const oAccMode = 3
	return opens(m) && (m.Want&WriteCaps != 0 || m.OpenFlags&oAccMode != 0)
}

// Screen applies the rules that need no inode. It squashes the ids in m, and leaves write caps to
// the requests that open a file.
func (p *Policy) Screen(m *wire.Request) errno.Code {
	if !opens(m) {
		m.Want &^= WriteCaps
	}
	if p.readOnly && (m.Op.Mutates() || m.Op == wire.OpAtime || opensForWriting(m)) {
		return errno.EROFS
	}
	if p.rootSquash {
		m.UID, m.GID = wire.SquashID(m.UID), wire.SquashID(m.GID)
		if needsPrivilege(m) {
			return errno.EPERM
		}
	}
	return errno.OK
}

// Exempt reports whether m is allowed on any inode. A lock on a file that has left the scope must
// not stay for ever. A read replica refuses all keys with a scope.
func Exempt(m *wire.Request) bool {
	return m.Op == wire.OpStatfs || m.Op == wire.OpReadReplica || m.Op == wire.OpSetlk && m.Lock.Type == wire.LockUnlock
}

// Check judges m by the inode m.Ino. If ancestor is set, the reply is about a directory above the
// scope and must show AncestorStat.
func (p *Policy) Check(m *wire.Request, in Inode) (v errno.Code, ancestor bool) {
	lookup := m.Op == wire.OpLookup
	switch at := in.Position; {
	case at == Gone, lookup && m.Name == "." && at < Root,
		lookup && m.Name == ".." && at != p.Scope.Below():
		return errno.ESTALE, false
	case p.Scope.Contains(at) && p.rootSquash:
		return checkSquashed(m, in), false
	case p.Scope.Contains(at):
		return errno.OK, false
	case at < Root:
	case m.Op == wire.OpGetattr, m.Op == wire.OpQuota, lookup && m.Name == ".":
		return errno.OK, true
	case lookup && p.Scope.Child(at, m.Name) != Outside:
		return errno.OK, !p.Scope.Contains(at + 1)
	}
	return errno.EACCES, false
}

// Second returns the other inode that m names by number, if there is one.
func Second(m *wire.Request) (wire.Ino, bool) {
	if m.Op == wire.OpRename {
		return m.NewDir, true
	}
	return m.Other, m.Op == wire.OpLink
}

// CheckSecond judges m by the inode that Second names.
func (p *Policy) CheckSecond(m *wire.Request, in Inode) errno.Code {
	switch {
	case in.Position == Gone:
		return errno.ESTALE
	case !p.Scope.Contains(in.Position):
		return errno.EACCES
	case p.rootSquash && m.Op == wire.OpRename:
		return in.require(write | search)
	}
	return errno.OK
}

// MayWrite reports whether the key may change the contents of an inode in its scope.
func (p *Policy) MayWrite(in Inode) bool {
	return !p.readOnly && (!p.rootSquash || in.require(write) == errno.OK)
}

// AncestorStat is all that a key sees of an inode above its scope. It comes without a cap.
func AncestorStat(ino wire.Ino, mode uint32) *wire.InodeStat {
	return &wire.InodeStat{Ino: ino, Valid: wire.MaskAll, Attr: wire.Attr{Mode: mode&record.ModeType | 0o111, Nlink: 1}}
}
